// Package store is etcd's data model over a log: it evaluates requests, commits their
// effects in batches, and answers reads from memory.
//
//	writers ─▶ queue ─▶ committer ─ evaluate ─▶ append ─▶ flights ─ durable ─▶ publish ─▶ OnApply, answers
//	                       │  ▲                                                  │
//	              trim ◀───┘  └── Log.Tail (other writers)                       ▼
//	               │                                                      state (immutable)
//	               ▼                                                             │
//	            deleter ─▶ Log.Compact                             readers ◀─────┘ + values (cache, Log.Values)
//
// One goroutine, the committer, makes new states. They are published in order, each once it is durable (flight.go). All
// others read the newest published state without a lock.
//
// # Compaction
//
// A compaction is also a record. Once it is applied, reads of older revisions are refused. The store tracks versions as they become
// obsolete (garbage.go), so a compaction does not have to search for them. They are removed from the index in small steps between batches,
// and then from the log.
//
// Package compactor implements the --auto-compaction flags, and space.go compacts early when the quota is near.
//
// After a crash, the removal runs again. To make that safe, a version is deleted before the tombstone that hides it, and a lease's grant
// before its revoke. A shared database can take back any commit, so there each deletion and each change of the history is a step, which
// cannot follow one that is gone (internal/storage/sqllog/step.go).
package store
