package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/pkg/listen"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// callerMemory is how long a newcomer waits for a node that has stopped calling it.
const callerMemory = 30 * time.Second

// noDataCode is a newcomer's answer to calls that are meant for a member.
const noDataCode = codes.NotFound

// firstNodePause is how long an empty node without --join listens for a cluster that counts it as a
// member, before it founds one. Tests change it.
var firstNodePause = callersTime

// newcomer is a node that has no cluster yet. It joins the cluster that it finds.
//
// With --cluster-size=N, it may instead found a cluster of one, which the others then join. That
// takes an answer from N nodes, and from every other node that it has heard of, none of which has
// a cluster or is founding one. A majority would not do: it may have lost its disks while the
// last node with the data is out of reach.
//
// Invariant: of two nodes that ask each other, at most one founds. Describe records the caller
// under the same lock under which found decides. So either the caller sees Founding, or the callee
// has to survey that same process first, and both then rank each other alike. Nothing is stored: a
// founder that dies before it has written its identity has served nobody, and one that dies later
// comes back as a member.
type newcomer struct {
	self profile // read-only

	mu       sync.Mutex
	callers  map[string]lastCall // mu; by address
	founding bool                // mu
}

// lastCall is the newest call from an address.
type lastCall struct {
	at      time.Time
	process string // empty if the caller is a member
}

func (c *newcomer) describe(_ context.Context, caller profile) (profile, error) {
	if c.self.Founding { // it waits for no other newcomer
		return c.self, nil
	}
	return c.heard(addresses(caller.PeerURLs), caller.Process), nil
}

// called reports whether the node has a caller, and waits up to limit for one.
func (c *newcomer) called(ctx context.Context, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for len(c.knownCallers()) == 0 {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(joinPause / 10):
		}
	}
	return true
}

func (c *newcomer) knownCallers() []string { return c.heard(nil, "").Callers }

// heard records the addresses of a calling process, and returns the node's profile.
func (c *newcomer) heard(callers []string, process string) profile {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.callers == nil {
		c.callers = map[string]lastCall{}
	}
	maps.DeleteFunc(c.callers, func(_ string, last lastCall) bool { return time.Since(last.at) > callerMemory })
	for _, address := range callers {
		if _, again := c.callers[address]; again || len(c.callers) < maxCallers {
			c.callers[address] = lastCall{time.Now(), process}
		}
	}
	p := c.self
	p.Founding, p.Callers = c.founding, slices.Collect(maps.Keys(c.callers))
	return p
}

// found decides to found the cluster, or returns what this node waits for. s has no members.
func (c *newcomer) found(s *survey, size int) error {
	if err := s.founder(); err != nil {
		return err
	}
	for _, own := range addresses(c.self.PeerURLs) {
		if err := s.failures[own]; err != nil {
			return fmt.Errorf("this node cannot be reached at its own peer URL %s: if that lasts, set --initial-advertise-peer-urls: %w", c.self, err)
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
	if len(s.waiting) < size {
		return fmt.Errorf("a new cluster needs all %d nodes of --cluster-size, and only %v answered", size, s.waiting)
	}
	if len(withData) > 1 {
		return fmt.Errorf("the nodes %v each have data, and a cluster can start from only one: move the data directories of the others aside", withData)
	}
	if first := append(withData, s.waiting...)[0]; first.Process != c.self.Process {
		return fmt.Errorf("%s is to create the cluster: if it does not, see its log", first)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for address, last := range c.callers {
		// Since it answered, the node at that address may have restarted with data.
		if !s.asked[address] || !slices.ContainsFunc(s.waiting, func(p profile) bool { return p.Process == last.process }) {
			return fmt.Errorf("%s has just called", address)
		}
	}
	c.founding = true
	return nil
}

// findCluster sets the IDs of a new node that manages its own membership. The listeners are open.
func (n *Node) findCluster(ctx context.Context) error {
	hasData, err := n.hasData(ctx)
	first := len(n.set.Join) == 0
	switch {
	case err != nil:
		return err
	case hasData && first:
		return n.identify(ctx)
	case hasData && !n.set.mayFound():
		return n.errOwnData()
	}
	c := &newcomer{self: profile{Process: rand.Text(), PeerURLs: n.self.PeerURLs, HasData: hasData, Founding: first}}
	defer n.serveNewcomer(c)()
	targets, began := addresses(n.set.Join), time.Now()
	if n.set.mayFound() { // this node counts, and the others must be able to reach it
		targets = append(targets, addresses(n.self.PeerURLs)...)
	}
	return n.retry(ctx, func() error {
		if first && !c.called(ctx, firstNodePause-time.Since(began)) {
			if err := n.checkWitnessUnused(ctx); err != nil {
				return err
			}
			return n.identify(ctx)
		}
		s := n.survey(ctx, slices.Concat(targets, c.knownCallers()), c.self)
		switch {
		case len(s.members) > 0 && hasData:
			return n.errOwnData()
		case len(s.members) > 0:
			return n.askToAdd(ctx, s, c.self)
		case first:
			return errors.Join(errors.New("a cluster counts this node as a member, but does not answer: to create a new cluster here, stop the old nodes"), s.err())
		case n.set.mayFound():
			if n.set.namesWitness() && s.allEmpty(n.set.ClusterSize) {
				if err := n.checkNotAllWiped(ctx); err != nil {
					return err
				}
				// A silent witness takes long, and a node may have got its disk back meanwhile.
				if s = n.survey(ctx, slices.Concat(targets, c.knownCallers()), c.self); len(s.members) > 0 {
					return n.askToAdd(ctx, s, c.self)
				}
			}
			if err := c.found(s, n.set.ClusterSize); err != nil {
				return err
			}
			n.log.WithField("nodes", fmt.Sprint(s.waiting)).Info("no node has a cluster: creating one, which the others join")
			return n.identify(ctx)
		case time.Since(began) > listen.Patience && s.allRefuse(targets):
			return fmt.Errorf("%w: --join: %w", driver.ErrConfig, s.err())
		case len(s.failures) > 0:
			return fmt.Errorf("no member of a cluster answers at --join: %w", s.err())
		}
		return cmp.Or(s.founder(), errors.New("no node of --join belongs to a cluster: add the peer URL of a running member to --join. "+
			`Do not remove the flag, or this node starts a second, empty cluster. If there is no cluster yet, see "Start a cluster" in docs/cluster.md`))
	})
}

// serveNewcomer answers other nodes until stop is called.
func (n *Node) serveNewcomer(c *newcomer) (stop func()) {
	// A Raft stream comes from a cluster that counts this address as a member, even if --join does
	// not lead to that cluster at the moment.
	server := grpc.NewServer(grpc.WaitForHandlers(true), grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
		c.heard(raftpeer.CallerAddresses(s.Context()), "")
		return status.Error(noDataCode, health.WaitingToJoin)
	}))
	serveJoin(server, map[string]func(context.Context, profile) (profile, error){methodDescribe: c.describe})
	return n.serveEarly(server)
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

// askToAdd has the leader add this node as a learner, unless the cluster needs its vote to elect one.
func (n *Node) askToAdd(ctx context.Context, s *survey, self profile) error {
	// The leader removes the old member at this address, so a start that is bound to fail must not ask.
	if err := raftlog.CheckWALDir(n.dir, n.set.WALDir); err != nil {
		return fmt.Errorf("%w: %s has no node: if its disk is not mounted, mount it. Otherwise: %w", driver.ErrConfig, n.dir, err)
	}
	var leader raftlog.Member
	for _, p := range s.members {
		if p.otherCluster(s.members[0]) {
			return fmt.Errorf("%s and %s belong to different clusters: stop the wrong one, or correct --join", s.members[0], p)
		}
		if m, ok := (raftlog.Members{Members: p.Members}).Member(p.Leader); ok && (leader.ID == 0 || p.ID == p.Leader) {
			leader = m
		}
	}
	if leader.ID == 0 {
		for _, p := range s.members {
			if id := n.awaitedBy(p); id != 0 {
				n.id, n.joined = raftlog.Identity{Cluster: p.Cluster, Node: id}, p.Members
				n.log.Info("the cluster has already added this node as a voter")
				return nil
			}
		}
		return fmt.Errorf(`the cluster of %s has no leader: start its other nodes. If most have lost their data, see "When the majority is lost for good" in docs/cluster.md`, s.members[0])
	}
	added, err := n.callAny(ctx, leader.PeerURLs, methodAdd, self)
	if err != nil {
		return fmt.Errorf("the leader, which advertises %s, has not added this node: %w", strings.Join(leader.PeerURLs, ","), err)
	}
	n.id, n.joined = raftlog.Identity{Cluster: added.Cluster, Node: added.ID}, added.Members
	n.log.Info("the cluster has added this node as a learner")
	return nil
}

// awaitedBy returns this node's ID if it was added to p's cluster as the second voter and has never
// been up, or else 0. That cluster has no leader until this node takes the ID. See askMembers for why
// p's answer is certain.
func (n *Node) awaitedBy(p profile) uint64 {
	voters := slices.DeleteFunc(slices.Clone(p.Members), func(m raftlog.Member) bool { return m.Learner })
	if len(voters) != 2 {
		return 0
	}
	voters = slices.DeleteFunc(voters, func(m raftlog.Member) bool { return m.ID == p.ID })
	if m := voters[0]; len(voters) == 1 && m.Name == "" && len(m.ClientURLs) == 0 && sharePeerURL(m.PeerURLs, n.self.PeerURLs) {
		return m.ID
	}
	return 0
}

// resumeJoin finds the members for a node that was added, and stopped before it had received data.
func (n *Node) resumeJoin(ctx context.Context) error {
	c := &newcomer{self: profile{PeerURLs: n.self.PeerURLs, Cluster: n.id.Cluster, ID: n.id.Node}}
	defer n.serveNewcomer(c)()
	return n.retry(ctx, func() error {
		s := n.survey(ctx, append(addresses(n.set.Join), c.knownCallers()...), profile{})
		for _, p := range s.members {
			if _, listed := (raftlog.Members{Members: p.Members}).Member(n.id.Node); listed && p.Cluster == n.id.Cluster {
				n.joined = p.Members
				return nil
			}
		}
		return errors.Join(fmt.Errorf("this node was added to a cluster, but has no data yet, and no member lists it: if it was removed, or that cluster is gone, move %s aside and start again", n.dir), s.err())
	})
}

func (n *Node) errOwnData() error {
	return fmt.Errorf("%w: --join: %s has its own data, which joining another cluster would discard. To keep serving it, remove --join and --cluster-size; other nodes can then join this one. To join without it, move the directory aside",
		driver.ErrConfig, n.dir)
}
