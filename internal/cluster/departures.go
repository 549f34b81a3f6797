package cluster

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/departure"
)

// departures lets the leader act for the members whose Kubernetes Nodes were deleted: see package departure.
type departures struct {
	node    *Node
	tracker departure.Tracker // belongs to run
	last    atomic.Pointer[departure.Outcome]
}

func (d *departures) run(ctx context.Context) {
	n := d.node
	var limit jobs.Limiter
	for jobs.Sleep(ctx, departure.Interval) {
		if !n.newest().Status().Leads || n.WaitsFor() != "" {
			d.tracker = departure.Tracker{}
			d.last.Store(nil)
			continue
		}
		if err := d.step(ctx); err != nil && ctx.Err() == nil && limit.Allow(err.Error(), jobs.Never) {
			n.log.WithError(err).Info("cannot match the members with Kubernetes' Nodes yet; trying again")
		}
	}
}

func (d *departures) step(ctx context.Context) error {
	n := d.node
	ctx, cancel := context.WithTimeout(auth.Internal(ctx), joinTimeout)
	defer cancel()
	st, err := n.server.Serving(ctx)
	if err != nil {
		return err
	}
	if !n.admitting.TryLock() { // a returning node's link precedes its member
		return nil
	}
	defer n.admitting.Unlock()
	c, running := d.observe(ctx, profile{})
	o, err := d.tracker.Step(ctx, st.Txn, c)
	defer d.last.Store(&o)
	action := jobs.DeletedNode
	switch {
	case o.Verb == "", o.Verb == departure.Promote && !n.cfg.Actions.Allowed(jobs.PromoteLearner):
		return err
	case o.Verb == departure.Remove:
		err = n.RemoveMember(ctx, o.ID)
	case running().err != nil:
		return running().err
	case o.Verb == departure.Promote:
		action, err = jobs.PromoteLearner, n.PromoteMember(ctx, o.ID)
	default:
		if err = n.checkRelease(ctx, o.ID); err == nil {
			err = n.newest().DemoteMember(ctx, o.ID)
		}
	}
	if err == nil {
		n.cfg.Actions.Took(action, n.log, o.Evidence)
	}
	return err
}

// census is what nodes say about themselves.
type census struct {
	sizes []int
	err   error // one has not answered, or is too old
}

func (c *census) add(p profile, err error) {
	if p.Size > 0 {
		c.sizes = append(c.sizes, p.Size)
	}
	if len(p.Members) > 0 && !p.KnowsNonvoters { // it would stop at the entry of a nonvoter
		err = fmt.Errorf("%s is an older keelson and must be upgraded", p)
	}
	c.err = cmp.Or(c.err, err)
}

// observe asks the running members only if their answers are needed. newcomer may be zero.
func (d *departures) observe(ctx context.Context, newcomer profile) (_ departure.Cluster, running func() census) {
	n := d.node
	members := n.newest().Members().Members
	isDown := func(id uint64) bool { return id != n.id.Node && n.peers.HeardSince(id).IsZero() }
	running = sync.OnceValue(func() (c census) {
		ctx, cancel := context.WithTimeout(ctx, unusedTimeout)
		defer cancel()
		c.add(n.profile(), nil)
		c.add(newcomer, nil)
		for _, m := range without(members, n.id.Node) {
			if !isDown(m.ID) {
				c.add(n.callAny(ctx, m.PeerURLs, methodDescribe, profile{}))
			}
		}
		return c
	})
	return departure.Cluster{
		Members: members, Sizes: func() []int { return running().sizes }, Witnesses: usableWitnesses(n.newest()),
		Leader: n.id.Node, Ignores: !n.cfg.Actions.Allowed(jobs.DeletedNode), IsDown: isDown,
	}, running
}

// readmit reports whether learner joins as a nonvoter, as a returning node p does: a retired machine that is switched on
// by accident must not become necessary for a majority. The caller holds Node.admitting.
func (d *departures) readmit(ctx context.Context, p profile, learner clusterspec.Member) (nonvoter bool, _ error) {
	if p.Former == 0 {
		return false, nil
	}
	ctx = auth.Internal(ctx)
	st, err := d.node.server.Serving(ctx)
	if err != nil {
		return false, err
	}
	links, err := departure.Read(ctx, st.Txn)
	c, running := d.observe(ctx, p)
	if err != nil || running().err != nil {
		return false, cmp.Or(err, running().err)
	}
	if err := links.CheckReturn(c, clusterspec.Member{ID: p.Former, PeerURLs: learner.PeerURLs}, true); err != nil {
		return false, status.Error(staysOutCode, err.Error())
	}
	return true, links.Readmit(ctx, st.Txn, p.Former, learner.ID)
}

// Departures describes the members whose Kubernetes Nodes were deleted, for keelson status. Only the leader knows them.
func (n *Node) Departures() []string {
	return cmp.Or(n.departures.last.Load(), new(departure.Outcome)).Notes
}

// Newest returns the members that have a Node, from the last that has joined to the first. Only the leader knows them.
func (n *Node) Newest() []uint64 {
	return cmp.Or(n.departures.last.Load(), new(departure.Outcome)).Newest
}

// Claims returns the members that were removed with their Nodes, and may return.
func (n *Node) Claims(ctx context.Context) ([]uint64, error) {
	members := n.newest().Members().Members // first, because a claim is recorded before the removal
	st, err := n.server.Serving(ctx)
	if err != nil {
		return nil, err
	}
	links, err := departure.Read(auth.Internal(ctx), st.Txn)
	return links.Claims(members), err
}
