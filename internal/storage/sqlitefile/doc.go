// Package sqlitefile holds all code that handles the files of keelson.db without SQLite.
//
// # Why
//
//	Tree            loads the log at startup several times faster than a query
//	Lookup          reads uncached values several times faster; see bench/choices.md
//	VerifyFreelist  completes the check of a database received from another node
//	Eraser          zeroes deleted values, which SQLite leaves in its pages
//	CheckWAL        detects damage that SQLite would take for the end of the WAL
//	SalvageRecords  finds records in damaged WAL frames, for keelson repair
//	ParseJournal    reads keelson's own journal, whose format is in journal.go
//
// # Format
//
// Pages are numbered from 1, numbers are big-endian, and sizes are in parentheses.
//
//	page 1       … first trunk(4, at 32) free pages(4, at 36) … has pointer maps(4, at 52) …
//	inner page   5 firstFree(2) cells(2) start(2) fragments(1) last child(4) cell offsets(2) …
//	  cell       child(4) key(varint): the highest key in that child
//	leaf         13 firstFree(2) cells(2) start(2) fragments(1) cell offsets(2) …
//	  cell       payload size(varint) key(varint) payload [first overflow page(4)]
//	  payload    header size(varint) column types(varint) … columns …
//	overflow     next(4) payload; localSize says how much stays on the leaf
//	trunk        next(4) n(4) n × free page(4)
//	pointer map  kind(1) parent(4) for each page up to the next map
//
//	WAL header   magic(4) version(4) page size(4) checkpoint(4) salts(8) checksum(8)
//	WAL frame    page(4) commit(4) salts(8) checksum(8) content(PageSize)
//
// commit is nonzero only in a transaction's last frame, where it is the database's size in
// pages. A frame's checksum covers page, commit and content, and continues the previous one.
// Frames left from an earlier use of the file have other salts than the header.
//
// # Invariants
//
//   - Pages have PageSize bytes, none reserved. Callers check PageFormat first.
//   - Only CorrectHeader writes a database file, a repair's copy. Eraser writes through SQLite.
//   - Files are untrusted: damage yields eventlog.ErrCorrupt, never a panic or a loop.
//   - Tree needs an empty WAL and no writer. Lookup needs neither: a row never changes and
//     its checksums cover its seq, so a row that verifies is the record. For any other
//     outcome the caller asks SQLite.
//   - Row.decode and SalvageRecords know the columns of table log, and must follow its schema.
package sqlitefile
