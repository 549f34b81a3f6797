// Package sqlite keeps a log in one SQLite file (modernc.org/sqlite, no cgo). It is the
// datastore of a single server, and the state machine under the Raft log.
//
// This package is not a stable API: see package embed.
//
//	keelson.db          the database: table log, one row for each record
//	keelson.db-wal      SQLite's write-ahead log; part of the database
//	keelson.db-shm      the index of the WAL; rebuilt if it is missing
//	keelson.db-batches  the newest small batches, and the receipt of the last commit
//	keelson.db-lazy     with --lazy-sync, leads to the batches that are not durable yet: spill.go
//	keelson.db.lock     flock; says which process has the log open
//
// # Connections
//
//	Append, Compact, Defragment, vacuumLoop ─ token ─▶ writer   BEGIN IMMEDIATE … COMMIT
//	Journal ─────────────────────────────────────────▶ the journal, concurrently with the writer
//	Tail, Values, Scan ──────────────────────────────▶ readers  short transactions
//	Values ──────────────────────────────────────────▶ the file, for checkpointed records
//	checkpointLoop ──────────────────────────────────▶ checkpointer, a separate connection
//	Load ────────────────────────────────────────────▶ the file, if the WAL is empty
//	Copy ────────────────────────────────────────────▶ the file, concurrently with all of them: copy.go
//	Importer ────────────────────────────────────────▶ a new database
//
// Only the holder of the token writes; callers get it in the order in which they ask. A
// lock keeps other processes out. So the head is always known, and no call finds the
// database busy. Connections are used through database/sql/driver.
//
// # Durability
//
// WAL mode, synchronous=FULL: COMMIT returns after the fsync of the WAL, and a batch is
// one transaction. A crash leaves
//
//	in Append          the batch whole or not at all; SQLite replays the WAL
//	                   up to the last commit with correct checksums
//	in Compact         some records deleted, and kept saying which; beside
//	                   Appends it works in their transactions
//	in a checkpoint    the WAL, from which it is repeated
//	in Open, creating  keelson.db.new, which the next Open removes
//
// Small batches can be durable in a journal first (Journal), and
// come to the database many at a time; see package writebehind. Open appends what only the
// journal has. From the first write until Close, the database file has a mark, and Open refuses it
// without its journal (mark.go).
//
// A write that finds no space does not end the log. It fails before the fsync, and the
// transaction is rolled back. It is then repeated with a part of the reserve (package
// space), or returns ErrFull.
//
// Any other disk error is final: the kernel may have dropped pages that it could not
// write, so a repeated fsync could succeed without writing them. Every later call returns
// ErrFailed. No checkpoint follows, not even in Close. The next Open rewrites the WAL
// before it trusts its content. After an error of COMMIT itself the outcome of the batch
// is unknown (ErrUnknown); after an earlier error nothing was done.
//
// # Integrity
//
// Each record has a checksum for its header and key, and another for its value; the id of
// each batch has one, too. They all cover the seq. The row of kept also has a checksum.
// Load verifies headers; Tail and Values verify everything that they read. Load also
// verifies that the seqs above the highest deleted one have no gaps, and that the number
// of rows matches the number of records less deletions. So a lost or foreign row anywhere
// is ErrCorrupt.
//
// Open verifies the WAL before SQLite does. If a power cut has torn the WAL, the log ends
// there; if it is damaged, Open returns ErrCorrupt. Package sqlitefile explains
// the difference, and holds all code that reads the files without SQLite.
//
// bench/choices.md has the measurements behind the schema.
package sqlite
