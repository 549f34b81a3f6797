package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/driver"
	"github.com/keelson-io/keelson/internal/raftpeer"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/listen"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// callerMemory is how long a newcomer waits for a node that has stopped calling it.
const callerMemory = 30 * time.Second

// newcomer is a node with --join that has no cluster yet. It joins the cluster that it finds.
//
// With --cluster-size=N, it may instead found a cluster of one, which the others then join. That
// takes an answer from N nodes, and from every other node that it has heard of, none of which has
// a cluster or is founding one. A majority would not do: it may have lost its disks while the
// last node with the data is out of reach.
//
// Invariant: of two nodes that ask each other, at most one founds. Describe records the caller
// under the same lock under which found decides. So either the caller sees Founding, or the callee
// has to survey the caller first, and both then rank each other alike. Nothing is stored: a founder
// that dies before it has written its identity has served nobody, and one that dies later comes
// back as a member.
type newcomer struct {
	self profile // read-only

	mu       sync.Mutex
	callers  map[string]time.Time // mu; by address
	founding bool                 // mu
}

func (c *newcomer) describe(_ context.Context, caller profile) (profile, error) {
	return c.heard(addresses(caller.PeerURLs)), nil
}

// heard records callers, and returns the node's profile.
func (c *newcomer) heard(callers []string) profile {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.callers, func(_ string, last time.Time) bool { return time.Since(last) > callerMemory })
	for _, address := range callers {
		if _, again := c.callers[address]; again || len(c.callers) < maxCallers {
			c.callers[address] = time.Now()
		}
	}
	p := c.self
	p.Founding, p.Callers = c.founding, slices.Collect(maps.Keys(c.callers))
	return p
}

// found decides to found the cluster, or returns what this node waits for. s has no members.
func (c *newcomer) found(s *survey, size int) error {
	if len(s.failures) > 0 {
		return fmt.Errorf("a new cluster needs an answer from every node, since a silent one may have the data: %w", s.err())
	}
	var withData []profile
	for i, p := range s.waiting {
		if p.Founding {
			return fmt.Errorf("%s is creating the cluster", p)
		}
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
	for address := range c.callers {
		if !s.asked[address] {
			return fmt.Errorf("%s has just called", address)
		}
	}
	c.founding = true
	return nil
}

// findCluster sets the IDs of a new node with --join. The listeners are open.
func (n *Node) findCluster(ctx context.Context) error {
	hasData, err := n.hasData(ctx)
	if err != nil {
		return err
	}
	c := &newcomer{self: profile{Process: rand.Text(), PeerURLs: n.self.PeerURLs, HasData: hasData}, callers: map[string]time.Time{}}
	if hasData && !n.set.mayFound() {
		return n.errOwnData()
	}
	// A Raft stream comes from a cluster that counts this address as a member, even if --join does
	// not lead to that cluster at the moment.
	server := grpc.NewServer(grpc.WaitForHandlers(true), grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
		c.heard(raftpeer.CallerAddresses(s.Context()))
		return status.Error(codes.Unavailable, "this node has no data, and is waiting to join")
	}))
	serveJoin(server, map[string]func(context.Context, profile) (profile, error){methodDescribe: c.describe})
	defer n.serveEarly(server)()
	began := time.Now()
	return n.retry(ctx, func() error {
		s := n.survey(ctx, slices.Concat(addresses(n.set.Join), addresses(n.self.PeerURLs), c.heard(nil).Callers), c.self)
		switch {
		case len(s.members) > 0 && hasData:
			return n.errOwnData()
		case len(s.members) > 0:
			return n.askToAdd(ctx, s, c.self)
		case n.set.mayFound():
			if err := c.found(s, n.set.ClusterSize); err != nil {
				return err
			}
			n.log.WithField("nodes", fmt.Sprint(s.waiting)).Info("no node has a cluster: creating one, which the others join")
			n.id.Cluster, n.first = raftlog.NewMembers(n.set.InitialClusterToken, n.set.members)
			n.id.Node = n.first[0].ID
			return nil
		case time.Since(began) > listen.Patience && s.allRefuse(addresses(n.set.Join)):
			return fmt.Errorf("%w: --join: %w", driver.ErrConfig, s.err())
		}
		return errors.Join(errors.New("no node of --join belongs to a cluster: start the first node without --join, or all with --cluster-size"), s.err())
	})
}

// allRefuse reports whether the TLS handshake has failed with each of targets.
func (s *survey) allRefuse(targets []string) bool {
	return !slices.ContainsFunc(targets, func(target string) bool { return !errors.Is(s.failures[target], listen.ErrHandshake) })
}

// askToAdd has the leader add this node as a learner.
func (n *Node) askToAdd(ctx context.Context, s *survey, self profile) error {
	var leader raftlog.Member
	for _, p := range s.members {
		if p.otherCluster(s.members[0]) {
			return fmt.Errorf("%s and %s belong to different clusters: stop the wrong one, or correct --join", s.members[0], p)
		}
		if m, ok := (raftlog.Members{Members: p.Members}).Member(p.Leader); ok && (leader.ID == 0 || p.ID == p.Leader) {
			leader = m
		}
	}
	if leader.ID == 0 || n.isSelf(leader) {
		return fmt.Errorf(`the cluster of %s has no leader, or has this node's peer URL as its leader: start its other nodes. If most have lost their data, see "When the majority is lost for good" in docs/cluster.md`, s.members[0])
	}
	added, err := n.callAny(ctx, leader.PeerURLs, methodAdd, self)
	if err != nil {
		return fmt.Errorf("the leader has not added this node: %w", err)
	}
	n.id, n.joined = raftlog.Identity{Cluster: added.Cluster, Node: added.ID}, added.Members
	n.log.Info("the cluster has added this node as a learner")
	return nil
}

// resumeJoin finds the members for a node that was added, and stopped before it had received data.
func (n *Node) resumeJoin(ctx context.Context) error {
	return n.retry(ctx, func() error {
		s := n.survey(ctx, slices.DeleteFunc(addresses(n.set.Join), func(a string) bool { return slices.Contains(addresses(n.self.PeerURLs), a) }), profile{})
		for _, p := range s.members {
			if _, listed := (raftlog.Members{Members: p.Members}).Member(n.id.Node); listed && p.Cluster == n.id.Cluster {
				n.joined = p.Members
				return nil
			}
		}
		return errors.Join(fmt.Errorf("this node was added to a cluster, but has no data yet, and no node of --join lists it: if it was removed, or that cluster is gone, move %s aside and start again", n.dir), s.err())
	})
}

// retry repeats try until it succeeds or returns a driver.ErrConfig, and logs each new reason.
func (n *Node) retry(ctx context.Context, try func() error) error {
	for said := ""; ; {
		err := try()
		if err == nil || errors.Is(err, driver.ErrConfig) || ctx.Err() != nil {
			return cmp.Or(ctx.Err(), err)
		}
		if why := err.Error(); why != said {
			n.log.WithError(err).Warn("cannot join the cluster yet; trying again")
			said = why
		}
		select {
		case <-time.After(joinPause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// hasData reports whether a single server has written to the data directory.
func (n *Node) hasData(ctx context.Context) (bool, error) {
	if !sqlite.IsDatabase(filepath.Join(n.dir, sqlite.FileName)) {
		return false, nil
	}
	log, err := sqlite.Open(ctx, sqlite.Options{Dir: n.dir, Space: n.space, Logger: n.log})
	if err != nil {
		return false, err
	}
	head, err := log.Head(ctx)
	return head > 0, errors.Join(err, log.Close())
}

func (n *Node) errOwnData() error {
	return fmt.Errorf("%w: --join: %s has its own data, which joining another cluster would discard. To keep serving it, remove --join and --cluster-size; other nodes can then join this one. To join without it, move the directory aside",
		driver.ErrConfig, n.dir)
}
