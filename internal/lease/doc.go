// Package lease keeps the deadlines of leases and revokes those that pass
// them.
//
// The leases themselves are in the store's log; the store tells the lessor
// about every grant and revoke it applies. One member runs the lessor, and has
// the deadlines in memory. The next lessor knows only the log: a lease that was
// not renewed keeps the time of the last checkpoint, and any other gets its full
// TTL, so that none ever expires early.
//
//	store ── Granted ──▶ ┌────────┐ ◀── Renew, Remaining, List ── clients
//	      ── Revoked ──▶ │ Lessor │
//	store ◀── revoke ─── └────────┘  Run: the deadline has passed
//
// A lease ends only when the store says Revoked: until then it is listed, and
// a renewal that comes too late waits for the verdict.
//
// Deadlines use the monotonic clock. A checkpoint has the ages of the leases that were not renewed (package deadlines). A renewal is
// acknowledged once no checkpoint lists its lease, and the lessor has then confirmed its role. The renewals that wait on a stream share
// both steps (pkg/server/keepalive.go).
//
// Older releases ignore checkpoints, so one counts only in the term after its own. A cluster uses the terms of Raft, each claim on a
// shared database has a random one, and a single server keeps its term in a file that older releases delete.
//
// One lessor decides which leases have expired. It runs on the leader of a cluster, or on one instance of a shared database. That instance
// stores its decisions in the database, so that they survive a takeover. Revokes go through the write queue. A concurrent put with the
// lease is therefore either committed first and deleted by the revoke, or refused.
//
// Package duty moves the role away from a holder that makes no progress.
//
// Locks and elections are built from keys, leases and watches, and interoperate with etcd's clientv3/concurrency.
package lease
