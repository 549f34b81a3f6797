// Package witness gives a cluster of two nodes a third vote that is only a record in a bucket
// or on a file share. This package is the protocol; witnessbucket is the storage.
//
// Raft sees three voters. In each node a [Proxy] answers Raft's messages to the witness, by
// reading the [Record] and replacing it with a compare-and-swap. While both nodes are well,
// they commit every entry together and nothing touches the record. A leader that loses its
// peer pins the record to itself, and then acknowledges its own entries for the witness. The
// pin keeps the peer, which lacks those entries, from being elected.
//
//	           peer silent or lagging            confirmed swap
//	together ─────────────────────────▶ pinning ────────────────▶ pinned
//	    ▲                                  ▲                        │ peer steady
//	    └──────── confirmed swap ────── unpinning ◀─────────────────┘
//
// No clock decides safety. These rules do, and the code refers to them by number:
//
//  1. Only a confirmed swap grants a vote or a pin. A swap that timed out can still land, so
//     finding one's own pin proves nothing: an unpin may be on its way.
//  2. Every version has a new serial number and nonce, so a late swap matches no later version.
//  3. A node asks for votes only once its own term and vote are synced (raftlog's holdVotes).
//  4. The witness votes by Raft's rules. With a pin, the candidate must also be the pinned
//     node, or have an entry of a later term than the pin.
//  5. A vote changes neither the pin nor the last entry: the winner may crash at once.
//  6. A leader pins once an entry of its term is synced, and never over a higher term.
//  7. A higher term in the record is passed on to Raft.
//  8. A pin lets the proxy answer only in that term and that process.
//  9. The proxy acknowledges only entries that the leader has synced.
//  10. Only a pin confirms reads. Until then, heartbeats are answered without their context.
//  11. To unpin, the proxy stops answering, waits until the peer has all that was acknowledged,
//     and records that entry.
//  12. A pin with an unknown outcome is undone like any other.
//  13. A node asks for the witness's vote only after an election timeout without a leader, or
//     if the leader has exited or makes no progress. It starts no campaign while a request is open.
//  14. A leader pins when its peer has been silent or lagging for most of an election timeout,
//     and unpins when the peer has been steady for several.
//  15. A leader whose log holds its own unapplied removal does not pin.
//  16. The record is created once, for a change of members. A missing record means that the
//     witness is down.
//  17. Voters change one at a time, and a witness has at most two voting nodes beside it
//     (raftlog's Members.after).
//
// The simulation in pkg/raftlog tests the rules, also by leaving them out.
package witness
