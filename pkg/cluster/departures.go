package cluster

import (
	"context"
	"sync/atomic"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/departure"
	"github.com/keelson-io/keelson/pkg/auth"
)

// departures lets the leader remove the members whose Kubernetes Nodes were deleted.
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
	notes, err := d.tracker.Step(ctx, st, departure.Cluster{
		Voters:    n.voters(),
		Witnesses: usableWitnesses(n.newest()),
		IsDown:    func(id uint64) bool { return id != n.id.Node && n.peers.HeardSince(id).IsZero() },
		Remove: func(ctx context.Context, id uint64) error {
			if err := n.RemoveMember(ctx, id); err != nil {
				return err
			}
			n.log.Warnf("member %x was removed, because its Kubernetes Node was deleted", id)
			return nil
		},
	})
	d.notes.Store(&notes)
	return err
}

// Departures describes the members whose Kubernetes Nodes were deleted, for keelson status. Only the leader knows them.
func (n *Node) Departures() []string {
	if notes := n.departures.notes.Load(); notes != nil {
		return *notes
	}
	return nil
}
