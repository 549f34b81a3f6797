// Package sqllog is the algorithm of a log in a SQL database that several instances share.
// The database replicates and fails over; keelson adds no consensus on top of it. A driver
// supplies its SQL, its connections and its error classes (driver.go). Both drivers have
// these tables:
//
//	log       one row for each record, by seq
//	head      the newest position, seq, revision and batch id, the epoch and the guard
//	kept      what compaction has deleted
//	lessor    which instance expires leases
//	renewal   leases that other instances have renewed, and leases that have expired
//	deadline  the deadlines that the lessor knows, for other instances to show
//	reader    how far each instance has read
//	name      a name that identifies the data, for its backups
//	version   the version of the schema
//	history   the versions that compactions have deleted
//	status    what instances tell each other, and the counters of their steps
//
// # Append
//
// One statement compares and appends. It updates the head and inserts the records only if
// position, batch id and guard (a fencing token, in the column fence) are those that the
// batch was evaluated with. The statement is its own transaction, so one round trip makes a
// batch durable. The lock on the head row orders the appenders of all instances, so
// positions and seqs have no gaps in commit order.
//
// # Provisional batches
//
// On PostgreSQL, a server's append commits without waiting for the disk, so the lock is free at once. A flush in the same
// round trip then waits (pipeline.go). Until a flush, an announcement or a commit of the reader has shown that a batch is durable,
// Tail does not return it, and losing it is no loss. The committer gets such batches from its turns and rebases, and awaits each.
//
// Snapshots contain only durable batches (durable.go).
//
// # Turns
//
// The loser of that comparison must read before it tries again, so it would lose to a busy
// instance forever. It therefore queues for the head's lock (turn.go):
//
//	round trip 1   BEGIN, wait for the lock, read the missed batches
//	               the store evaluates its requests on top of them
//	round trip 2   compare and append, COMMIT
//
// The lock is held for one round trip, and on MySQL for the commit. It only provides fairness: the append
// still compares, so instances that take no turns remain safe beside those that do.
//
// # Rebasing
//
// On PostgreSQL, most batches need no turn. One round trip queues for the same lock, checks that
// the missed batches have changed only other keys, appends after them, returns them and commits
// (rebase.go). The lock is held for that statement alone.
//
// # Slow instances
//
// A plain append arrives whole before it takes the lock. In a turn or a rebase, the database waits for the
// instance while it has the lock. Three rules bound what that costs the others, whatever the cause:
//
//   - A holder that keeps the database waiting for a second or two loses its session (liveness.go). A
//     request that changes hundreds of keys gets 10 s at its second attempt.
//   - A holder transfers only what its link has been carrying in 250 ms. It reads the rest, and stages its
//     values in the session, before it queues (stage.go).
//   - After two slow holds in a row, an instance lets the others go first (package pace).
//
// # An unknown commit
//
// When the connection breaks, the statement may be committed, lost, or still in flight. Tail
// must not report a batch as missing if it can arrive later, so the next Tail or Append
// first raises the guard (settle). That waits for a statement that holds the lock; one that
// arrives later finds another guard and does nothing. Other instances adopt the new guard.
//
// # Several hosts
//
// Package hostselect chooses the host for each new connection. Commits count as lost only if no
// reachable host has them.
//
// # Lost commits
//
// A failover loses acknowledged commits if the replica was behind. Every read compares its
// result with what this process has seen. If the head is behind that, or has another batch
// id at the same position, the log fails with ErrLost. It first raises the revision above
// everything that clients can have seen and marks older revisions as compacted, so that
// clients list again. A new epoch in the head fails the logs of the other instances. If
// that write fails, the next log repeats it in Load (Resume).
//
// # Writes other than appends
//
// A crash or a failover can take back any commit, even one that was visible, so no write may depend on a commit that is gone:
//
//	deletions of records     steps (step.go): each commits only if the previous one is still there
//	the history, purges      steps, and so is each listing that decides on a change (history.go)
//	Load                     the first step, because the store relies on the deletions that it finds
//	the schema, cluster ID   Load finds them in its snapshot, or fails
//	the lessor's claim       names a random term, which no later claim repeats (term.go)
//	a restore, an import     one transaction that starts a new epoch; steps then add the history
//	tenants, users, roles    appends
//	renewals, expiries       commit as durably as appends, before a client or a revoke relies on them
//	reports, facts, marker   are written again within seconds, and an older value is safe
//
// # Leases
//
// The instance named in the lessor row keeps the deadlines. Another may take the row when
// its term is over. ExpireLeases locks the row while it decides, so the next lessor and
// every renewal see the decision, and an instance that wakes up late can decide nothing.
// Terms are numbered (term.go), so that a lessor knows whose checkpoint it may inherit.
// Package duty makes a lessor resign that cannot do its work (role.go).
//
// # Compaction
//
// Every instance deletes the records that its store has freed; the first to delete a record
// counts it. No instance deletes a record that another has not read, as long as that one
// reports its progress. An instance that is a minute behind stops reporting.
//
// # Dead instances
//
// An instance that dies silently keeps its locks until its session ends. The database ends
// sessions that are silent in a transaction, so long transactions send heartbeats. Where its
// timeouts do not apply, the other instances end the session (liveness.go).
//
// # Timeouts
//
// Every call retries until Config.Timeout, across lost connections and server restarts, and
// then returns ErrUnavailable. Append retries only if the batch was certainly not appended.
// While commits are slow, package patience gives the committer more time.
package sqllog
