package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/pkg/listen"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// formation is what a newcomer knows besides its survey. Its methods are pure.
type formation struct {
	self    profile  // Founding if the node has no --join
	dir     string   // for messages
	targets []string // the addresses at which a survey begins
	size    int      // --cluster-size; 0 if the node must not found a cluster

	witnessUnread bool  // there is a witness, which has not been checked just before this survey
	restores      bool  // it has --restore-if-empty, so its operator may expect a separate copy of the data
	overdue       bool  // the other nodes have had time to load their certificates
	walDir        error // why --wal-dir cannot take a new Raft log
}

// step is what a newcomer does next.
type step int

const (
	stepReadWitness step = iota + 1 // and then survey and decide again
	stepFound                       // create a cluster of one, which the others join
	stepAskLeader                   // to be added as a learner
	stepTakeSeat                    // the cluster has added this node, and needs its vote to elect a leader
)

// plan is a step and its arguments.
type plan struct {
	step    step
	leader  raftlog.Member   // of stepAskLeader
	id      raftlog.Identity // of stepTakeSeat
	members []raftlog.Member // of stepTakeSeat
}

// decide returns the next step. A driver.ErrConfig refuses the start; any other error says what to wait for.
func (f formation) decide(s *survey) (plan, error) {
	switch {
	case len(s.members) > 0:
		return f.join(s.members)
	case f.self.Founding: // it surveys only because a cluster has called it
		const why = "a cluster counts this node as a member, but does not answer: to create a new cluster here, stop the old nodes"
		return plan{}, errors.Join(errors.New(why), s.err())
	case f.size > 0 && f.witnessUnread && s.allEmpty(f.size):
		return plan{step: stepReadWitness}, nil
	case f.size > 0:
		if err := f.mayFound(s); err != nil {
			return plan{}, err
		}
		return plan{step: stepFound}, nil
	case f.overdue && s.allRefuse(f.targets):
		return plan{}, fmt.Errorf("%w: --join: %w", driver.ErrConfig, s.err())
	case len(s.failures) > 0:
		return plan{}, fmt.Errorf("no member of a cluster answers at --join: %w", s.err())
	}
	return plan{}, cmp.Or(s.founder(), errors.New("no node of --join belongs to a cluster: add the peer URL of a running member to --join. "+
		`Do not remove the flag, or this node starts a second, empty cluster. If there is no cluster yet, see "Start a cluster" in docs/cluster.md`))
}

// join is decide if members of a cluster have answered.
func (f formation) join(members []profile) (plan, error) {
	switch {
	case f.self.HasData:
		return plan{}, errOwnData(f.dir)
	case f.walDir != nil: // the leader removes the old member at this address, so a start that is bound to fail must not ask
		return plan{}, fmt.Errorf("%w: %s has no node: if its disk is not mounted, mount it. Otherwise: %w", driver.ErrConfig, f.dir, f.walDir)
	}
	var leader raftlog.Member
	running := make(map[uint64]bool) // a node may have answered at several addresses
	for _, p := range members {
		if running[p.ID] = true; p.otherCluster(members[0]) {
			return plan{}, fmt.Errorf("%s and %s belong to different clusters: stop the wrong one, or correct --join", members[0], p)
		}
		if m, ok := (raftlog.Members{Members: p.Members}).Member(p.Leader); ok && (leader.ID == 0 || p.ID == p.Leader) {
			leader = m
		}
	}
	if f.restores && f.size > 0 && len(running) >= f.size && !slices.ContainsFunc(members[0].Members, f.isSelf) {
		return plan{}, fmt.Errorf("the cluster of %s already has %d running nodes: to add this one, raise its --cluster-size. "+
			"To rehearse a restore, use keelson restore --to", members[0], len(running))
	}
	if leader.ID != 0 {
		return plan{step: stepAskLeader, leader: leader}, nil
	}
	for _, p := range members {
		if id := f.awaitedBy(p); id != 0 {
			return plan{step: stepTakeSeat, id: raftlog.Identity{Cluster: p.Cluster, Node: id}, members: p.Members}, nil
		}
	}
	return plan{}, fmt.Errorf("the cluster of %s has no leader: start its other nodes. "+
		`If most have lost their data, see "When the majority is lost for good" in docs/cluster-recovery.md`, members[0])
}

func (f formation) isSelf(m raftlog.Member) bool { return sharePeerURL(m.PeerURLs, f.self.PeerURLs) }

// awaitedBy returns this node's ID if it was added to p's cluster as the second voter and has never
// been up, or else 0. That cluster has no leader until this node takes the ID. See askMembers for why
// p's answer is certain.
func (f formation) awaitedBy(p profile) uint64 {
	if voters := votersOf(p.Members); len(voters) == 2 && hasMember(voters, p.ID) {
		if m := without(voters, p.ID)[0]; m.Name == "" && !hasBeenUp(m) && f.isSelf(m) {
			return m.ID
		}
	}
	return 0
}

// mayFound returns what this node waits for before it founds a cluster. s has no members.
//
// Founding takes an answer from size nodes, and from every other node that this one has heard of, none
// of which has a cluster or is founding one. A majority would not do: it may have lost its disks while
// the last node with the data is out of reach.
func (f formation) mayFound(s *survey) error {
	if err := s.founder(); err != nil {
		return err
	}
	for _, own := range addresses(f.self.PeerURLs) {
		if err := s.failures[own]; err != nil {
			return fmt.Errorf("this node cannot be reached at its own peer URL %s: if that lasts, set --initial-advertise-peer-urls: %w", f.self, err)
		}
	}
	if len(s.failures) > 0 {
		return fmt.Errorf("a new cluster needs an answer from every node, since a silent one may have the data: %w", s.err())
	}
	var withData []profile
	for i, p := range s.waiting {
		if i > 0 && p.String() == s.waiting[i-1].String() {
			return fmt.Errorf("two nodes advertise %s: give each its own --initial-advertise-peer-urls", p)
		}
		if p.HasData {
			withData = append(withData, p)
		}
	}
	if len(s.waiting) < f.size {
		return fmt.Errorf("a new cluster needs all %d nodes of --cluster-size, and only %v answered", f.size, s.waiting)
	}
	if len(withData) > 1 {
		return fmt.Errorf("the nodes %v each have data, and a cluster can start from only one: move the data directories of the others aside", withData)
	}
	if first := append(withData, s.waiting...)[0]; first.Process != f.self.Process {
		return fmt.Errorf("%s is to create the cluster: if it does not, see its log", first)
	}
	return nil
}

// allEmpty reports whether size nodes have answered, and none has data.
func (s *survey) allEmpty(size int) bool {
	return len(s.failures) == 0 && len(s.waiting) >= size && !slices.ContainsFunc(s.waiting, func(p profile) bool { return p.HasData })
}

// founder returns an error that names the node that is founding the cluster, if there is one.
func (s *survey) founder() error {
	for _, p := range s.waiting {
		if p.Founding {
			return fmt.Errorf("%s is creating the cluster", p)
		}
	}
	return nil
}

// allRefuse reports whether the TLS handshake has failed with each of targets.
func (s *survey) allRefuse(targets []string) bool {
	return !slices.ContainsFunc(targets, func(target string) bool { return !errors.Is(s.failures[target], listen.ErrHandshake) })
}

func errOwnData(dir string) error {
	return fmt.Errorf("%w: --join: %s has its own data, which joining another cluster would discard. "+
		"If you have just restored it, other nodes still have the old data: stop them, run keelson restore --rejoin on each, and start all nodes. "+
		"To keep serving it, remove --join and --cluster-size; other nodes can then join this one. "+
		"To join without it, move the directory aside", driver.ErrConfig, dir)
}
