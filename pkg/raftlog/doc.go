// Package raftlog replicates the SQLite log over Raft: one log, of which
// every node has a copy, that goes on while a majority of the nodes does.
//
// This package is not a stable API: see package embed.
//
//	Append ─▶ propose ─▶ raft loop ─┬─▶ append: WAL, fsync ─┐   (beside each other)
//	   ▲                    ▲       └─▶ peers, who do so ───┤
//	   │                    └── acknowledgements ◀──────────┘
//	   └── outcome ◀── apply: memory ◀── committed entries
//	                     └──▶ SQLite, later
//
// An entry is one batch, packed once there is a roster. It is compared with the head when it is applied, by every node
// in the same way: a batch whose base is not the head any more changes nothing
// anywhere. For the same reason applying an entry twice does no harm. So a start need
// not know how far the database was when the node stopped, only that it had everything
// up to the last mark.
//
// What is applied is in memory first, and in the database a little later
// (package writebehind): a reader of the log sees no difference.
//
// A mark is an index in the Raft log up to which the database itself is
// durable. It is a snapshot record of the WAL; what is before it may be
// deleted, and a restart reads what is after it. The database is written
// without fsync between two checkpoints: the WAL is what makes a batch
// durable, on a majority of the nodes, before Append returns.
//
// A node whose disk is full lags behind until there is space (full.go). A slow follower
// syncs its whole backlog at once (backlog.go), and a slow leader is replaced (challenge.go).
//
// An entry also names the forwarded writes in its batch, so that none is applied twice (tickets.go).
//
// The store sends a batch before the one before it is committed (pipeline.go).
//
// Only the leader appends. A reader on any node asks the leader which index
// is committed (ReadIndex, §6.4 of the Raft dissertation; the leader confirms
// with a majority that it still is one) and waits until it is applied here.
//
// # The simulation
//
// The simulation runs real nodes on a simulated clock, disk and network, with power cuts
// and lost messages. Its clients call Append, or keep up to 16 batches in the pipeline.
// It does not cover the gRPC transport or internal/cluster. One seed determines a whole run,
// so a failure can be replayed:
//
//	KEELSON_SEED=162 go test ./pkg/raftlog -run 'Simulation$' -v
//
// After a change, also set KEELSON_SEEDS=1000 to try more seeds. If a seed finds a bug, add
// the seed to simRegressions. Later changes may alter that run, so also add a transcript or
// a unit test. TestLivenessSimulation also demands progress while faults persist, and
// TestForwardingSimulation that each forwarded write is applied exactly once.
package raftlog
