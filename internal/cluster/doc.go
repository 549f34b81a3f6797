// Package cluster is a server that is a node of a cluster. Each node has its own copy
// of the data, which package raftlog replicates; here are its place among the members,
// its way to the leader, its readiness and its disk.
//
// start.go has the order of a start. A node observes its peers with crawl; formation.decide and
// probes.objection then decide, without I/O, whether it may found, join or force a cluster.
//
// # The packages of a cluster
//
//	clusterspec, memberfile     the members, and the machine on which a node has been one
//	roster                      the size, and the machines that have left
//	join, jointoken, departure  adding, replacing and retiring machines
//	raftpeer                    the transport of pkg/raftlog
//	forward, ticket             passing writes to the leader, exactly once
//	slowleader, relay           a leader or a follower that makes too little progress
//	witness, witnessbucket      a third vote beside two nodes
//	backfill, snapshotlock      sharing the history, and making one snapshot at a time
//	liveness                    a failure detector for tests
//
// keelson join needs no journal: it derives its job from the machine and the cluster (internal/cluster/join). The servers themselves
// follow new addresses (internal/cluster/relocate.go) and deleted Nodes (internal/cluster/departure). A node that join --new has started
// before its cluster takes over the leader's settings itself, and starts again (join/grow.go).
//
// A server recovers a cluster only while keelson join --recover holds a lock (memberfile.Request). internal/cluster/recovered.go decides
// what happens when it meets the old cluster, and superseded.go when an old node boots.
//
// A leader keeps its role by making progress: internal/cluster/slowleader lets a follower take over if it would commit much faster. The
// same holds for its duties, and for those of the lessor on a shared database. If one stays stuck, every server tries a small piece of
// that work, and the holder resigns only for a server that has succeeded (internal/lease/duty). A follower keeps its clients in the same
// way: while it applies nothing, the leader answers for it (internal/cluster/relay). Its watchers stay in its hub, and twins on the leader
// feed them (pkg/server/relaywatch.go).
//
// A Raft member that votes after losing its log can elect a leader that lacks acknowledged writes. incarnation.go and conflict.go in
// pkg/raftlog detect this, and list the cases that they miss.
package cluster
