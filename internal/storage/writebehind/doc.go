// Package writebehind brings batches to a database a little later than they are durable
// elsewhere: in the Raft log of a cluster, or in the journal of a server alone. One
// transaction then has many of them. Readers see no difference.
//
// # Lazy sync
//
// After Journaled.SyncLazily, a batch can be visible before it is durable:
//
//	Append ─▶ the spill, in shared memory ─▶ pending ─┬─ Run, when it is due ─▶ database
//	                                                  └─ syncLoop, on demand ─▶ journal or database
//
// Append returns at once for a lazy batch. For an ordinary one it waits for syncLoop, but not for
// a slow disk; the store then holds back only the responses that need Sync.
//
// Invariant: the durable batches are a prefix of the log. The journal and the database are
// written and synced as they are without lazy sync, so their reasoning about torn and reordered
// pages holds unchanged.
//
// Invariant: each visible batch is durable or in the spill. The spill is bounded; when it has no
// room, Append waits for the database.
//
// Invariant: before the first batch is spilled, the database durably notes that it may lack
// visible batches. Every Open obeys that note, with or without lazy sync.
//
//	kill -9          The spill survives, and Open appends it. An incomplete entry was never
//	                 visible. Nothing is lost, and the revision stays.
//	a failed fsync   The log fails, and the outcome of waiting writes is unknown. The spill is
//	                 not on that disk, so the next Open continues as after kill -9.
//	a power cut      The spill is gone, and with it a suffix for which no Sync has returned. Open
//	                 raises the revision by more than a spill can hold, and compacts at the new
//	                 revision. So no revision is reused, and every watcher lists again.
//	a spill on disk  Without shared memory, any of its pages may be old. Open appends the entries
//	                 up to the first gap, and raises the revision even after kill -9.
//	a crash in Open  Appending can be repeated, and the note is removed in the transaction that
//	                 raises the revision.
//
// Lost positions and seqs are reused. The history and the continuous backup depend on them, so
// they call Sync before they write. A snapshot has only revisions, and need not wait.
package writebehind
