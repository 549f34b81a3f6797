package embed

import (
	"context"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/store"
)

// This file lists what a server does by itself, by owner. automatic.Table describes each job. A node of a cluster adds
// the list in internal/cluster/tasks.go, and the backups have theirs in internal/backup/service.

// tasks lists those that last until the shutdown.
func (s *Server) tasks() []jobs.Task {
	isNode, isInstance := s.backend.node != nil, s.reporter.Roster != nil
	return []jobs.Task{
		jobs.Loop(jobs.Certificates, s.watchCertificates).If(s.certs != nil || s.peerCerts() != nil),
		jobs.Loop(jobs.Sockets, s.keepSockets).If(hasSocket(s.listeners)),
		jobs.Loop(jobs.QuotaAlarm, s.watchSpace),
		jobs.Loop(jobs.SharedFacts, func(ctx context.Context) { s.set.protection.Run(ctx, s.protectionRecord()) }),
		jobs.Loop(jobs.SharedFacts, func(ctx context.Context) { s.reporter.Publish(ctx, s.log) }).If(isInstance),
		jobs.Loop(jobs.SharedFacts, s.followRetention).If(isNode || isInstance),
		jobs.Loop(jobs.SelfCheck, s.warnOfPeers).If(isNode),
		jobs.Loop(jobs.SelfCheck, func(ctx context.Context) { s.monitor.Run(ctx, s.log) }),
		jobs.Loop(jobs.CrashCount, s.run.Age),
		jobs.Loop(jobs.Heartbeat, func(ctx context.Context) { s.set.pinger.Run(ctx, s.monitor.Beats, s.log) }).If(s.set.pinger != nil),
	}
}

// run starts the tasks that outlive a generation. It calls ready when the data begins or ceases to be
// served, and failed after a failure that only a new process can cure.
func (b *backend) run(ready func(bool), failed func(error)) {
	b.newest().run()
	b.newest().ship()
	keep := func(ctx context.Context) error { return b.keep(ctx, ready) }
	b.keeping = jobs.Start(context.Background(), failed, jobs.Fallible(jobs.Reopen, keep))
	b.working = jobs.Start(b.jobs.Context(context.Background()), nil,
		jobs.Loop(jobs.DiskSpace, b.data.Run),
		jobs.Loop(jobs.History, b.keepHistory),
		jobs.Fallible(jobs.AutoCompaction, b.compactOften),
	)
}

// run starts the tasks of one opening of the data. An error ends the generation.
func (g *generation) run() {
	ctx := g.backend.jobs.Context(context.Background())
	listener := store.Listener{OnApply: g.applied, WantsPrev: g.hub.WantsPrev}
	g.storing = jobs.Start(ctx, g.fail, jobs.Fallible(jobs.Write, func(ctx context.Context) error { return g.store.Run(ctx, listener) }))
	g.watching = jobs.Start(ctx, g.fail, jobs.Fallible(jobs.Watches, g.hub.Run))
	g.working = jobs.Start(ctx, g.fail,
		jobs.Loop(jobs.Supervise, g.watchData),
		jobs.Loop(jobs.Purge, g.purger.Run),
		jobs.Loop(jobs.Lineage, g.finishRaise),
		jobs.Loop(jobs.Lineage, g.learnName).If(g.backend.node == nil),
		jobs.Loop(jobs.StuckDuties, g.judgeDuties),
		jobs.Fallible(jobs.LeaseClaim, g.expireLeases),
		jobs.Fallible(jobs.Follow, func(ctx context.Context) error { return g.data.Follow(ctx, g.store.Notify) }),
	)
}
