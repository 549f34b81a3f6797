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

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// callerMemory is how long a newcomer waits for a node that has stopped calling it.
const callerMemory = 30 * time.Second

// noDataCode is a newcomer's answer to calls that are meant for a member.
const noDataCode = codes.NotFound

// firstNodePause is how long an empty node without --join listens for a cluster that counts it as a
// member, before it founds one. Tests change it.
var firstNodePause = callersTime

// newcomer is a node that has no cluster yet. formation decides what it does.
//
// Invariant: of two nodes that ask each other, at most one founds. Describe records the caller
// under the same lock under which claim decides. So either the caller sees Founding, or the callee
// has to survey that same process first, and both then rank each other alike. Nothing is stored: a
// founder that dies before it has written its identity has served nobody, and one that dies later
// comes back as a member. A node whose rank changes counts as a new process.
type newcomer struct {
	backupRead time.Time // belongs to form

	mu           sync.Mutex
	self         profile             // mu
	withBackup   string              // mu; the last newcomer that has called with a backup
	withBackupAt time.Time           // mu
	callers      map[string]lastCall // mu; by address
	founding     bool                // mu
}

// lastCall is the newest call from an address.
type lastCall struct {
	at      time.Time
	process string // empty if the caller is a member
}

func (c *newcomer) describe(_ context.Context, caller profile) (profile, error) {
	c.mu.Lock()
	self := c.self
	if caller.Backup == backupBarred || caller.Backup == backupFound {
		c.withBackup, c.withBackupAt = caller.String(), time.Now()
	}
	c.mu.Unlock()
	if self.Founding { // it surveys no other newcomer
		return self, nil
	}
	return c.heard(addresses(caller.PeerURLs), caller.Process), nil
}

// callerWithBackup names a waiting node that has a backup, or returns "".
func (c *newcomer) callerWithBackup() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.withBackupAt) > callerMemory {
		return ""
	}
	return c.withBackup
}

// update replaces the node's profile, gives up any claim, and returns the profile as the others see it.
func (c *newcomer) update(p profile) profile {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.Backup != c.self.Backup || p.BackupTime != c.self.BackupTime {
		p.Process = rand.Text()
	}
	c.self, c.founding = p, false
	return p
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

// claim makes this node the founder, unless a node that s does not cover has called meanwhile.
func (c *newcomer) claim(s *survey) error {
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
	first, restored := len(n.set.Join) == 0, hasData && memberfile.Load(n.dir).Founder
	switch {
	case err != nil:
		return err
	case !hasData && memberfile.Load(n.dir).Former != 0:
		return rejoiner{n}.join(ctx)
	case hasData && (first || memberfile.Load(n.dir).First):
		n.deriveIDs()
		return nil
	case hasData && !restored && !n.set.mayFound():
		return errOwnData(n.dir)
	}
	c := &newcomer{self: n.application(0)}
	c.self.HasData, c.self.Founding = hasData, first
	if n.cfg.FindBackup != nil && !hasData {
		c.self.Backup = backupUnknown
	}
	defer n.serveNewcomer(c)()
	f := formation{self: c.self, dir: n.dir, restored: restored, restores: n.cfg.Restore != nil && !n.set.forAnyNode && !c.self.Invited}
	f.targets = addresses(n.set.Join)
	if n.set.mayFound() { // this node counts, and the others must be able to reach it
		f.size, f.targets = cmp.Or(n.invitation.List, n.set.ClusterSize), append(f.targets, addresses(n.self.PeerURLs)...)
	}
	began := time.Now()
	if first {
		n.awaitCall(ctx, c)
	}
	return n.retry(ctx, func() error {
		if first && len(c.knownCallers()) == 0 {
			return n.foundFirst(ctx, c)
		}
		f.witnessUnread = n.set.namesWitness()
		f.backupUnread = n.cfg.FindBackup != nil && time.Since(c.backupRead) > backupMemory
		return n.form(ctx, c, &f, began)
	})
}

// application is the profile of a node that is no member. former is the member that it has been, if it knows.
func (n *Node) application(former uint64) profile {
	return profile{
		Process: rand.Text(), PeerURLs: n.self.PeerURLs, Name: n.self.Name, Format: roster.Format, Facts: n.facts, Backup: backupNone,
		Former: former, Invited: n.invitation.Exists, Listed: n.invitation.List > 0,
	}
}

// form is one attempt of findCluster: it observes, decides and acts.
func (n *Node) form(ctx context.Context, c *newcomer, f *formation, began time.Time) error {
	f.self = c.update(f.self)
	s := n.survey(ctx, slices.Concat(f.targets, c.knownCallers(), addresses(memberfile.Load(n.dir).PeerURLs)), f.self)
	f.overdue, f.walDir = time.Since(began) > listen.Patience, raftlog.CheckWALDir(n.dir, n.set.WALDir)
	next, err := f.decide(s)
	switch next.step {
	case stepReadBackup:
		*f = n.readBackup(ctx, *f)
		f.backupUnread, c.backupRead = false, time.Now()
		return n.form(ctx, c, f, began)
	case stepReadWitness:
		if err := n.checkNotAllWiped(ctx); err != nil {
			return err
		}
		f.witnessUnread = false
		return n.form(ctx, c, f, began) // a silent witness takes long, and a node may have got its disk back meanwhile
	case stepFound:
		if err := c.claim(s); err != nil {
			return err
		}
		if f.restored {
			if err := memberfile.TakeRequest(n.dir); err != nil {
				return fmt.Errorf("%w: %w. To start a cluster from the data in %s, run keelson join --recover again. "+
					"To return to the old cluster, run keelson join --rejoin", driver.ErrConfig, err, n.dir)
			}
		}
		n.log.WithField("nodes", fmt.Sprint(s.waiting)).Info("no node has a cluster: creating one, which the others join")
		return n.found(ctx) // meanwhile, the others see that this node is founding
	case stepAskLeader:
		if err := n.inherit(ctx, next.leader); err != nil {
			return err
		}
		added, err := n.callAny(ctx, next.leader.PeerURLs, methodAdd, f.self)
		if err != nil {
			return fmt.Errorf("the leader, which advertises %s, has not added this node: %w", strings.Join(next.leader.PeerURLs, ","), err)
		}
		if added.Refusal != "" {
			return advice.Tag(rejoiner{n}.stayOut(added), errFinal)
		}
		n.id, n.joined = raftlog.Identity{Cluster: added.Cluster, Node: added.ID}, added.Members
		n.log.Info("the cluster has added this node as a learner")
	case stepTakeSeat:
		n.id, n.joined = next.id, next.members
		n.log.Info("the cluster has already added this node as a voter")
	}
	return err
}

// inherit offers the leader's settings to this node before it joins, so that it never leads without them.
func (n *Node) inherit(ctx context.Context, leader clusterspec.Member) error {
	if n.set.Inherit == nil || memberfile.Load(n.dir).Former != 0 { // a reboot changes no settings
		return nil
	}
	if n.set.TokenFile == "" { // only a cluster with a token shares its settings
		return nil
	}
	shared, err := n.callAny(ctx, leader.PeerURLs, methodSettings, profile{})
	if err != nil {
		return fmt.Errorf("the leader has not told its settings: %w", err)
	}
	err = n.set.Inherit(n.self.PeerURLs[0], shared.Settings)
	if errors.Is(err, clusterspec.ErrInherited) {
		return advice.Tag(err, errFinal)
	}
	return err
}

// serveNewcomer answers other nodes until stop is called.
func (n *Node) serveNewcomer(c *newcomer) (stop func()) {
	// A Raft stream comes from a cluster that counts this address as a member, even if --join does
	// not lead to that cluster at the moment.
	return n.serveEarly(func(call context.Context) error {
		c.heard(raftpeer.CallerAddresses(call), "")
		return status.Error(noDataCode, health.WaitingToJoin)
	}, raftpeer.Method(methodDescribe, c.describe))
}

// resumeJoin finds the members for a node that was added, and stopped before it had received data.
func (n *Node) resumeJoin(ctx context.Context) error {
	c := &newcomer{self: profile{PeerURLs: n.self.PeerURLs, Cluster: n.id.Cluster, ID: n.id.Node}}
	defer n.serveNewcomer(c)()
	return n.retry(ctx, func() error {
		s := n.survey(ctx, append(addresses(n.set.Join), c.knownCallers()...), profile{})
		for _, p := range s.members {
			if hasMember(p.Members, n.id.Node) && p.Cluster == n.id.Cluster {
				n.joined = p.Members
				return nil
			}
		}
		return errors.Join(fmt.Errorf("this node was added to a cluster, but has no data yet, and no member lists it: "+
			"if it was removed, or that cluster is gone, run keelson join --rejoin, or move %s aside and start again", n.dir), s.err())
	})
}
