package cluster

import (
	"context"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/net/listen"
)

// tasks lists what a node does by itself. An error stops the server.
func (n *Node) tasks(ready func()) []jobs.Task {
	return append(n.servers(),
		jobs.Fallible(jobs.Readiness, func(ctx context.Context) error { return n.becomeReady(ctx, ready) }),
		jobs.Loop(jobs.LeaderWatch, n.watchLeader),
		jobs.Loop(jobs.FullLeader, n.watchDisks),
		jobs.Loop(jobs.Relay, n.watchLag),
		jobs.Loop(jobs.CorruptCheck, n.comparer.findDamage),
		jobs.Loop(jobs.CorruptCheck, n.comparer.compareOften).If(n.set.CorruptCheckTime > 0),
		jobs.Loop(jobs.Witness, n.witness.run),
		jobs.Loop(jobs.Backfill, n.backfill.Run).If(n.backfill != nil),
		jobs.Loop(jobs.NewAddress, n.relocator.run).If(n.set.automatic),
		jobs.Loop(jobs.DeletedNode, n.departures.run).If(n.set.automatic),
		jobs.Loop(jobs.Readiness, n.registrar.found).If(n.set.isFounder()),
		jobs.Fallible(jobs.Rivals, n.rivals.watch).If(len(n.set.Join) > 0),
		jobs.Fallible(jobs.Rivals, n.rivals.watchRecoveries).If(!n.rivals.started.IsZero()),
	)
}

// servers are the tasks that answer the other nodes until Close.
func (n *Node) servers() []jobs.Task {
	tasks := []jobs.Task{
		jobs.Server(func() error { return listen.IgnoreClosed(n.http.Serve(n.mux.HTTP())) }),
		jobs.Server(func() error { return listen.IgnoreClosed(n.grpc.Serve(n.mux.GRPC())) }),
	}
	for _, l := range n.listeners {
		tasks = append(tasks, jobs.Server(func() error { return n.mux.Serve(l, n.certs) }))
	}
	return tasks
}
