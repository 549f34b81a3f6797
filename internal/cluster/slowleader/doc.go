// Package slowleader replaces a Raft leader that still sends heartbeats, but makes too little progress.
//
// There is one rule: a follower takes over if the majority without the leader would commit much
// faster. The followers decide, because a sick leader may be unable to hand over.
//
//	observe   Voters probe each other on the connections that carry writes. Each answer is a
//	          [Report] of the node's disk, its oldest pending write, and its links.
//	decide    [View.Judge] compares the leader's current latency with the follower's worst.
//	          The [Monitor] adds up the difference: a hang takes one election timeout to count,
//	          and 100 ms take five.
//	verify    Idle links look fast, so the follower sends trial probes as large as the leader's writes.
//	act       It campaigns as if the leader had handed over.
//
// A cluster that is slow everywhere keeps its leader, since no follower has a better offer. A
// deposed leader is on probation, so that a fault which only shows under a leader's load cannot
// pass the role back and forth.
//
// Safety does not depend on this package: Raft tolerates a campaign at any moment, and reads use
// no leases. All limits are multiples of the election timeout.
package slowleader
