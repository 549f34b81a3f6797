package switchover

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
)

// Several nodes agree on one datastore through the keelson cluster, in both directions. A CORRUPT alarm
// blocks all writes, but alarms can still be raised and cleared, so they carry the votes.
//
//	keelson wins  when a node writes that the move is closed. Any alarm prevents that write.
//	etcd wins     when the move is open, and a seal alarm names keelson's current revision.
//
// Invariant: these exclude each other for good. No node clears such a seal, so the revision stays,
// and the move stays open. A seal of an earlier revision came too late, and means nothing.
// A node seals only the revision of its copy, so etcd never wins after keelson has accepted a write that etcd lacks.
//
// On the way to keelson, each copy starts with one fence for every node, and a node votes by clearing its
// own. Until then keelson cannot win, so the node may return to etcd alone, even if keelson never starts.
// On the way back, a node votes by raising an alarm that names its copy, and a seal needs all votes.
//
// After etcd has won, keelson loses its quorum. A node votes only after it has seen keelson on every peer
// port, so a peer that runs etcd again has recorded that outcome.

// alarm is the member ID of a CORRUPT alarm: 16 bits of alarmMark, and a hash.
type alarm uint64

const alarmMark = 0x6b6d

func newAlarm(parts ...any) alarm {
	sum := sha256.Sum256(fmt.Appendln(nil, parts...))
	return alarm(alarmMark<<48 | binary.BigEndian.Uint64(sum[:])>>16)
}

func (a alarm) isOurs() bool { return a>>48 == alarmMark }

// stage is how far a node has come. The values are stored.
type stage string

const (
	stageBegun   stage = "begun"
	stageCopied  stage = "copied"  // and verified
	stageVoted   stage = "voted"   // recorded before the vote is sent
	stageDecided stage = "decided" // journal.OnKeelson is the outcome
)

// member is a control plane node. keelson takes over the peer URL of its etcd.
type member struct{ Name, PeerURL string }

// clusterMove is the journal's record of a migration of several nodes.
type clusterMove struct {
	Members   []member // in the same order on all nodes
	Self      int
	APIServer string // the URL of this node's API server, if the kubeconfig may name a load balancer
	TLS       etcdTLS

	ID           string
	Back         bool
	Stage        stage
	CopyRevision int64  // of this node's copy
	Digest       string // of the export's revisions and leases

	Full    bool   `json:",omitempty"` // etcd could not store the move's keys; see full.go
	Follows string `json:",omitempty"` // the value that keyOpen has instead

	MemberIDs map[string]uint64 // by peer URL, when this node finished; a node that is replaced never will

	leads   bool         // this node was the leader of etcd at the fence
	stopped map[int]bool // the members whose etcd this command has seen stopped
}

func (m *clusterMove) fence(node int) alarm      { return newAlarm(m.ID, "fence", node) }
func (m *clusterMove) vote(node int) alarm       { return newAlarm(m.ID, "vote", node, m.Digest) }
func (m *clusterMove) seal(revision int64) alarm { return newAlarm(m.ID, "seal", revision) }

// program is what answers on a peer port.
type program string

const (
	runsNothing program = "no datastore"
	runsEtcd    program = "etcd"
	runsKeelson program = "keelson"
)

// view is one observation of the cluster.
type view struct {
	peers        []program // by member
	open, closed bool      // neither if keelson has no quorum, or does not know this move
	alarms       []alarm   // read before the other fields
	revision     int64
}

type action string

const (
	actWait       action = "wait"
	actVote       action = "vote"
	actSeal       action = "seal"    // at the view's revision
	actClose      action = "close"   // fails while there is an alarm
	actUnblock    action = "unblock" // clear the view's alarms, and close
	actUseEtcd    action = "use etcd"
	actUseKeelson action = "use keelson"
)

// decide returns this node's next action. giveUp says that it prefers the previous datastore.
func (m *clusterMove) decide(v view, giveUp bool) action {
	switch {
	case v.closed:
		return actUseKeelson
	case v.open && slices.Contains(v.alarms, m.seal(v.revision)):
		return actUseEtcd
	case !v.open && m.Stage == stageVoted && slices.Contains(v.peers, runsEtcd):
		return actUseEtcd
	case !m.Back && m.Stage != stageVoted && giveUp:
		return actUseEtcd
	case !v.open:
		return actWait
	case m.Back:
		return m.decideBack(v, giveUp)
	}
	return m.decideForward(v, giveUp)
}

func (m *clusterMove) decideForward(v view, giveUp bool) action {
	voted := m.Stage == stageVoted
	switch {
	case voted && v.revision != m.CopyRevision:
		return actUnblock
	case giveUp || voted && slices.Contains(v.peers, runsEtcd):
		return actSeal
	case !voted && slices.ContainsFunc(v.peers, func(p program) bool { return p != runsKeelson }):
		return actWait
	case !voted || slices.Contains(v.alarms, m.fence(m.Self)):
		return actVote
	case len(v.alarms) == 0:
		return actClose
	}
	return actWait
}

func (m *clusterMove) decideBack(v view, giveUp bool) action {
	switch {
	case giveUp || v.revision != m.CopyRevision:
		return actUnblock
	case !slices.Contains(v.alarms, m.vote(m.Self)):
		return actVote
	case len(m.awaited(v)) == 0:
		return actSeal
	}
	return actWait
}

// returned notes what the peers run, and names those that run etcd again, and so have given up.
func (m *clusterMove) returned(peers []program) []string {
	if m.stopped == nil {
		m.stopped = make(map[int]bool)
	}
	for i, p := range peers {
		m.stopped[i] = m.stopped[i] || p != runsEtcd
	}
	return m.names(func(i int) bool { return m.stopped[i] && peers[i] == runsEtcd })
}

// awaited names the nodes that hold up the decision.
func (m *clusterMove) awaited(v view) []string {
	if m.Back {
		return m.names(func(i int) bool { return !slices.Contains(v.alarms, m.vote(i)) })
	}
	if absent := m.names(func(i int) bool { return v.peers[i] != runsKeelson }); len(absent) > 0 {
		return absent
	}
	return m.names(func(i int) bool { return !v.open || slices.Contains(v.alarms, m.fence(i)) })
}

func (m *clusterMove) names(match func(node int) bool) (names []string) {
	for i, node := range m.Members {
		if match(i) {
			names = append(names, node.Name)
		}
	}
	return names
}
