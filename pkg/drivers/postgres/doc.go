// Package postgres keeps a log in a schema of a PostgreSQL database, which several
// instances share (pgx, with its own pool). Package internal/storage/sqllog has the algorithm and
// describes the tables; this package has what is specific to PostgreSQL.
//
// This package is not a stable API: see package embed.
//
// # Append
//
// In READ COMMITTED, an appender that had to wait for the head row reads it again and finds
// that the position has moved. In stricter modes, and in compatible databases, the server
// reports a serialization failure. Both become ErrStale.
//
// The committer keeps one connection of the pool to itself (warm.go).
//
// Notifications wake the other instances after each commit (notify.go). A notification
// may be lost, so the instances also poll.
//
// # Poolers
//
// Outside a transaction, nothing depends on the server's session (proxy.go, session.go). Statements that a pooler drops do not pile up
// in the database (stall.go).
//
// # Durability
//
// A server's appends commit without waiting, and a flush waits for each (flush.go). A batch is shown only when it is known to be
// durable: commit.go and marker.go say how. It survives the loss of the primary only if there is a synchronous standby.
//
// # Limits
//
//   - A frozen instance's session is ended after about 2 s if it blocks writes. A restore gets up to 15 s.
//   - After an instance is killed, a physical compaction can take 15 s, and leases may stop expiring for 17 s.
//   - Logical replicas are recognized by pg_subscription_rel. If a pooler moves open connections to a replica,
//     the log notices within 5 s.
//
// # Measured
//
// With the benchmarks of this package: PostgreSQL 15 on the same 2 cores, over a unix
// socket, an fsync of 0.25 ms, values of 1 KiB. Append: 3.6k rows/s one by one, 76k in
// batches of 100, 114k in batches of 1000. Head takes 60 µs, and Load 0.13 s for 100,000
// records. Values takes 0.1 ms for one record and 3.6 µs each for many. Tail takes 3.4 µs
// per record.
//
// Statements that join head and kept name the one row of each by its key, or limit it. Otherwise the
// planner expects large tables, since these have no statistics.
package postgres
