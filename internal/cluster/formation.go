package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// formation is what a newcomer knows besides its survey. Its methods are pure.
type formation struct {
	self    profile  // Founding if the node has no --join
	dir     string   // for messages
	targets []string // the addresses at which a survey begins
	size    int      // --cluster-size; 0 if the node must not found a cluster

	restored      bool  // the operator has chosen this node's data for the cluster
	witnessUnread bool  // there is a witness, which has not been checked just before this survey
	backupUnread  bool  // there is a backup location, which has not been read lately
	backupErr     error // why this node cannot restore from it
	restores      bool  // it has --restore-if-empty, so its operator may expect a separate copy of the data
	overdue       bool  // the other nodes have had time to load their certificates
	walDir        error // why --wal-dir cannot take a new Raft log
}

// step is what a newcomer does next.
type step int

const (
	stepReadWitness step = iota + 1 // and then survey and decide again
	stepReadBackup                  // likewise
	stepFound                       // create a cluster of one, which the others join
	stepAskLeader                   // to be added as a learner
	stepTakeSeat                    // the cluster has added this node, and needs its vote to elect a leader
)

// plan is a step and its arguments.
type plan struct {
	step    step
	leader  clusterspec.Member   // of stepAskLeader
	id      raftlog.Identity     // of stepTakeSeat
	members []clusterspec.Member // of stepTakeSeat
}

// decide returns the next step. A driver.ErrConfig or errFinal refuses the start; any other error says what to wait for.
func (f formation) decide(s *survey) (plan, error) {
	switch {
	case len(s.members) > 0:
		return f.join(s.members)
	case f.self.Founding: // it surveys only because a cluster has called it
		const why = "a cluster counts this node as a member, but does not answer: to create a new cluster here, stop the old nodes"
		return plan{}, errors.Join(errors.New(why), s.err())
	case f.restored:
		if err := cmp.Or(s.founder(), s.severalWithData(f.self)); err != nil {
			return plan{}, err
		}
		if len(s.failures) > 0 && !f.overdue {
			return plan{}, fmt.Errorf("this node was restored, and gives the others a moment to start: %w", s.err())
		}
		return plan{step: stepFound}, nil // a silent address may belong to a machine that was removed long ago
	case f.backupUnread && s.needsBackups(f.size):
		return plan{step: stepReadBackup}, nil
	case f.size > 0 && f.witnessUnread && s.allEmpty(f.size):
		return plan{step: stepReadWitness}, nil
	case f.size > 0:
		if err := f.mayFound(s); err != nil {
			return plan{}, err
		}
		return plan{step: stepFound}, nil
	case f.overdue && s.allRefuse(f.targets):
		return plan{}, fmt.Errorf("%w: --join: %w", driver.ErrConfig, s.err())
	case f.self.Backup == backupUnknown && f.backupErr != nil: // the founder waits for it
		return plan{}, errors.New(f.backupErr.Error())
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
	var leader clusterspec.Member
	running := make(map[uint64]bool) // a node may have answered at several addresses
	for _, p := range members {
		if running[p.ID] = true; p.otherCluster(members[0]) || p.splitFrom(members[0]) {
			return plan{}, fmt.Errorf("%s and %s belong to different clusters: stop the wrong one, or correct --join", members[0], p)
		}
		if m, ok := (raftlog.Members{Members: p.Members}).Member(p.Leader); ok && (leader.ID == 0 || p.ID == p.Leader) {
			leader = m
		}
		if p.ID == p.Leader && len(p.MovedTo) > 0 { // the list gets its new address only when another member confirms that
			leader.PeerURLs = p.MovedTo
		}
	}
	if f.restores && f.size > 0 && len(running) >= f.size && !slices.ContainsFunc(members[0].Members, f.isSelf) {
		return plan{}, fmt.Errorf("the cluster of %s already has %d running nodes: to add this one, run keelson join, "+
			"or raise its --cluster-size. To rehearse a restore, use keelson restore --to", members[0], len(running))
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

func (f formation) isSelf(m clusterspec.Member) bool {
	return sharePeerURL(m.PeerURLs, f.self.PeerURLs)
}

// awaitedBy returns this node's ID if it was added to p's cluster as the second voter and has never
// been up, or else 0. That cluster has no leader until this node takes the ID. See askMembers for why
// p's answer is certain. Only while p replays its log can it be outdated, and p then refuses this node's messages.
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
		return fmt.Errorf("a new cluster needs an answer from every node, since a silent one may have the data: %w. "+
			"If it is gone for good, run keelson join --recover or keelson restore on one node", s.err())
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
	if err := s.severalWithData(f.self); err != nil {
		return err
	}
	best := slices.MaxFunc(s.waiting, byBackup) // of equals, the first
	first := best
	if len(withData) > 0 {
		first = withData[0]
	} else if slices.ContainsFunc(s.waiting, func(p profile) bool { return p.Backup == backupUntold }) {
		first = s.waiting[0] // all nodes must rank each other alike
	}
	switch other := first.Process != f.self.Process; {
	case other && !first.HasData && first.Backup == backupUnknown:
		return fmt.Errorf("%s may have the newest backup, but has not read it yet: if that lasts, run keelson status there", first)
	case other && !first.HasData && first.Backup == backupBarred:
		return fmt.Errorf("%s has a backup that it does not restore by itself: give it --cluster-size, and run keelson status there", first)
	case other:
		return fmt.Errorf("%s is to create the cluster: if it does not, see its log", first)
	case first.HasData:
		return nil
	case first.Backup == backupNone && best.Backup > backupNone:
		return fmt.Errorf("this node has no backup, but %s may have one: upgrade all nodes, or run keelson restore there", best)
	}
	return f.backupErr
}

func (s *survey) severalWithData(self profile) error {
	all := slices.Clone(s.waiting)
	if !slices.ContainsFunc(all, func(p profile) bool { return p.Process == self.Process }) {
		all = append(all, self)
	}
	if all = slices.DeleteFunc(all, func(p profile) bool { return !p.HasData }); len(all) < 2 {
		return nil
	}
	return fmt.Errorf("the nodes %v each have data, and a cluster can start from only one: move the data directories of the others aside", all)
}

func byBackup(a, b profile) int {
	return cmp.Or(cmp.Compare(a.Backup, b.Backup), cmp.Compare(a.BackupTime, b.BackupTime))
}

// needsBackups reports whether backups may choose the founder. Otherwise a slow location must not delay a node.
func (s *survey) needsBackups(size int) bool {
	alone := len(s.waiting) == 0 || len(s.waiting) == 1 && size > 1
	return !alone && !slices.ContainsFunc(s.waiting, func(p profile) bool { return p.HasData })
}

// allEmpty reports whether size nodes have answered, and none has data or a backup.
func (s *survey) allEmpty(size int) bool {
	has := func(p profile) bool { return p.HasData || p.Backup > backupNone }
	return len(s.failures) == 0 && len(s.waiting) >= size && !slices.ContainsFunc(s.waiting, has)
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
	accepts := func(target string) bool { return !errors.Is(s.failures[target], listen.ErrHandshake) }
	return len(targets) > 0 && !slices.ContainsFunc(targets, accepts)
}

// pauseForCall is how long an empty first node with these peer URLs listens before it founds a cluster.
// Test servers start on loopback, and must not wait without a sign that they may have been a member.
func pauseForCall(urls []string, maybeMember bool) time.Duration {
	switch {
	case slices.ContainsFunc(urls, func(url string) bool { return !isLoopback(url) }):
		return firstNodePause * 3 / 2 // a member's attempt to reach a machine that was off must time out first
	case maybeMember:
		return firstNodePause
	}
	return 0
}

// listedAnswer is what another node of --initial-cluster says to one that starts without a Raft log.
type listedAnswer struct {
	address string
	members []clusterspec.Member // none if it is down or has no cluster yet
	silent  bool                 // it accepts connections, but has not answered in time
}

// listedFinding is what such answers show. A higher one overrides a lower one.
type listedFinding int

const (
	listedNothing listedFinding = iota // only a backup or a witness can tell whether the cluster is new
	listedRunning                      // the cluster has started, and this node has not
	listedSilent                       // the node must wait
	listedUsed                         // the node has lost its data
)

// judgeListed returns the highest finding, and the address that has led to it. The members of a restored
// or grown cluster have other IDs than the flags yield, but the same URLs.
func judgeListed(answers []listedAnswer, self clusterspec.Member) (highest listedFinding, address string) {
	wasSelf := func(m clusterspec.Member) bool {
		return hasBeenUp(m) && (m.ID == self.ID || overlap(m.PeerURLs, self.PeerURLs))
	}
	for _, a := range answers {
		found := listedNothing
		switch {
		case slices.ContainsFunc(a.members, wasSelf):
			found = listedUsed
		case a.silent:
			found = listedSilent
		case slices.ContainsFunc(a.members, hasBeenUp):
			found = listedRunning
		}
		if found > highest {
			highest, address = found, a.address
		}
	}
	return highest, address
}

func errOwnData(dir string) error {
	return fmt.Errorf("%w: --join: %s has its own data, which joining another cluster would discard. "+
		"If you have just restored it, other nodes still have the old data: stop them, run keelson restore --rejoin on each, and start all nodes. "+
		"To keep serving it, remove --join and --cluster-size; other nodes can then join this one. "+
		"To join without it, move the directory aside", driver.ErrConfig, dir)
}
