package cluster

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/departure"
	"github.com/keelson-io/keelson/pkg/auth"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// departures lets the leader act for the members whose Kubernetes Nodes were deleted: see package departure.
type departures struct {
	node    *Node
	tracker departure.Tracker // belongs to run
	notes   atomic.Pointer[[]string]
}

func (d *departures) run(ctx context.Context) {
	n := d.node
	var limit jobs.Limiter
	for jobs.Sleep(ctx, departure.Interval) {
		if !n.newest().Status().Leads || n.WaitsFor() != "" {
			d.tracker = departure.Tracker{}
			d.notes.Store(nil)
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
	notes, err := d.tracker.Step(ctx, st, d.cluster())
	d.notes.Store(&notes)
	return err
}

func (d *departures) cluster() departure.Cluster {
	n := d.node
	return departure.Cluster{
		Members:   n.newest().Members().Members,
		Leader:    n.id.Node,
		Witnesses: usableWitnesses(n.newest()),
		Ignores:   !n.cfg.Actions.Allowed(jobs.DeletedNode),
		IsDown:    d.isDown,
		Apply:     d.apply,
	}
}

func (d *departures) isDown(id uint64) bool {
	return id != d.node.id.Node && d.node.peers.HeardSince(id).IsZero()
}

func (d *departures) apply(ctx context.Context, c departure.Change) (err error) {
	n := d.node
	action := jobs.DeletedNode
	switch c.Verb {
	case departure.Remove:
		err = n.RemoveMember(ctx, c.ID)
	case departure.Demote:
		err = d.demote(ctx, c.ID)
	case departure.Promote:
		action = jobs.PromoteLearner
		if !n.cfg.Actions.Allowed(action) {
			return nil
		}
		err = n.PromoteMember(ctx, c.ID)
	}
	if err == nil {
		n.cfg.Actions.Took(action, n.log, c.Evidence)
	}
	return err
}

func (d *departures) demote(ctx context.Context, id uint64) error {
	if err := d.checkVersions(ctx); err != nil {
		return err
	}
	if err := d.node.checkRelease(ctx, id); err != nil {
		return err
	}
	return d.node.newest().DemoteMember(ctx, id)
}

// checkVersions returns departure.ErrOlder if a running member would stop at the entry of a standby.
func (d *departures) checkVersions(ctx context.Context) error {
	n := d.node
	for _, m := range without(n.newest().Members().Members, n.id.Node) {
		if d.isDown(m.ID) {
			continue
		}
		switch p, err := n.callAny(ctx, m.PeerURLs, methodDescribe, profile{}); {
		case err != nil:
			return err
		case p.ID == m.ID && !p.KnowsStandbys:
			return departure.ErrOlder
		}
	}
	return nil
}

// readmit reports whether learner joins as a standby. former is the removed member that its node has been, or 0.
// The caller holds Node.admitting.
func (d *departures) readmit(ctx context.Context, former uint64, learner raftlog.Member) (standby bool, _ error) {
	if former == 0 {
		return false, nil
	}
	ctx = auth.Internal(ctx)
	st, err := d.node.server.Serving(ctx)
	if err != nil {
		return false, err
	}
	if standby, err = departure.Readmit(ctx, st, d.cluster(), former, learner); !standby || err != nil {
		return false, err
	}
	if err = d.checkVersions(ctx); errors.Is(err, departure.ErrOlder) {
		return false, nil
	}
	return true, err
}

// Departures describes the members whose Kubernetes Nodes were deleted, for keelson status. Only the leader knows them.
func (n *Node) Departures() []string {
	if notes := n.departures.notes.Load(); notes != nil {
		return *notes
	}
	return nil
}
