package cluster

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/departure"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/store"
)

// departures lets the leader keep the roster current, and act for the members whose Kubernetes Nodes were deleted.
type departures struct {
	node    *Node
	tracker departure.Tracker // belongs to run
	kept    int64             // belongs to run; the version of the roster whose legacy the data has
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
			n.log.WithError(err).Info("cannot update the cluster's roster yet; trying again")
		}
	}
}

func (d *departures) step(ctx context.Context) error {
	n := d.node
	n.registrar.ask(ctx)
	ctx, cancel := context.WithTimeout(auth.Internal(ctx), joinTimeout)
	defer cancel()
	st, err := n.server.Serving(ctx)
	if err != nil {
		return err
	}
	if err := d.follow(ctx, st); err != nil {
		return err
	}
	r := n.newest().Members().Roster
	if r.Version == d.kept || st.Position() == 0 { // an empty store must stay empty
		return nil
	}
	if err := roster.Keep(ctx, st, r, n.set.ClusterSize); err != nil {
		return fmt.Errorf("store it for the backups: %w", err)
	}
	d.kept = r.Version
	return nil
}

// follow records the members' facts and Nodes, and makes one change of the members.
func (d *departures) follow(ctx context.Context, st *store.Store) error {
	n := d.node
	if !n.admitting.TryLock() {
		return nil
	}
	defer n.admitting.Unlock()
	r, err := n.registrar.current(ctx, nobody)
	if err != nil || !r.Exists() {
		return err
	}
	o, err := d.tracker.Step(ctx, st.Range, n.observe(r))
	if err != nil {
		return err
	}
	d.last.Store(&o)
	log := n.newest()
	if err := log.SetRoster(ctx, o.Roster); err != nil {
		return err
	}
	action := jobs.DeletedNode
	switch {
	case o.Verb == "", o.Verb == departure.Promote && !n.cfg.Actions.Allowed(jobs.PromoteLearner):
		return nil
	case o.Verb == departure.Remove:
		err = n.dismiss(ctx, o.ID, log.Members().Roster.Retire(o.ID, roster.Claim))
	case o.Verb == departure.Promote:
		action, err = jobs.PromoteLearner, n.PromoteMember(ctx, o.ID)
	default:
		if err = n.checkRelease(ctx, o.ID); err == nil {
			err = log.DemoteMember(ctx, o.ID)
		}
	}
	if err == nil {
		n.cfg.Actions.Took(action, n.log, o.Evidence)
	}
	return err
}

func (n *Node) isDown(id uint64) bool { return id != n.id.Node && n.peers.HeardSince(id).IsZero() }

// observe returns the cluster as the leader sees it.
func (n *Node) observe(r roster.Roster) departure.Cluster {
	return departure.Cluster{
		Members: n.newest().Members().Members, Roster: r, Witnesses: usableWitnesses(n.newest()),
		Leader: n.id.Node, Ignores: !n.cfg.Actions.Allowed(jobs.DeletedNode), IsDown: n.isDown,
	}
}
