package embed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/clusterid"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/lease"
	"github.com/keelson-io/keelson/internal/purge/purger"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/pkg/server"
	"github.com/keelson-io/keelson/pkg/watch"
)

// generation is the data opened once, and what lives on it: the store, the
// watch hub, the lessor and their goroutines. It is never repaired: where the
// data can be opened again, another generation takes its place.
type generation struct {
	backend *backend

	data    driver.Log
	appends driver.Appends
	losses  int // how often the database had lost writes before this generation; fixed before it serves

	// Made by load.
	store  *store.Store
	front  server.Store // store, as requests use it
	hub    *watch.Hub
	lessor *lease.Lessor

	failed chan error // why it cannot go on; has room for one

	purger *purger.Purger

	name atomic.Value // a string: driver.Log.Name, once learnName has it

	// Each group is one step of the stop. They are nil until run.
	watching, working, storing *jobs.Group

	stopOnce sync.Once
	stopErr  error
}

func (b *backend) newGeneration(o driver.Opened) *generation {
	b.clusterID.Store(cmp.Or(o.ClusterID, clusterid.Legacy))
	return &generation{backend: b, data: o.Log, appends: o.Appends, failed: make(chan error, 1), purger: b.purges.NewPurger(o)}
}

// sharedOf returns log as a shared log, or nil if only this server appends to it.
func sharedOf(log driver.Log) driver.SharedLog {
	shared, _ := log.(driver.SharedLog)
	return shared
}

// load builds the index from the data and whatever lives on it.
func (g *generation) load(ctx context.Context) error {
	start := time.Now()
	b := g.backend
	log, appends := b.set.backups.Tap(g.data, g.appends)
	var syncLog func(context.Context, eventlog.Position) error
	if log, ok := g.data.(driver.LazyLog); ok && b.set.LazySync > 0 {
		syncLog = b.timedSync(log)
	}
	var historyEditor archive.Editor
	if shared := sharedOf(g.data); shared != nil {
		historyEditor = shared.EditHistory()
	}
	// The server lives longer than the context it is started with: stopping
	// has its own order.
	s, err := store.Open(b.jobs.Context(ctx), log, store.Options{
		Logger:         b.log,
		CacheBytes:     b.set.CacheBytes,
		CacheExpiry:    b.set.cacheExpiry,
		QueueBytes:     b.set.memory.Queue,
		PrevBytes:      b.set.memory.Previous,
		QuotaBytes:     b.set.QuotaBackendBytes,
		CompactEarly:   b.set.CompactEarly,
		UserQuotaBytes: b.set.QuotaUserBytes,
		UserLeases:     userLeases(b.set),
		RequestTimeout: server.DefaultRequestTimeout,
		Patient:        g.patient,
		DiskFull:       b.data.Full,
		MemberID:       b.memberID,
		TokenTTL:       time.Duration(b.set.AuthTokenTTL) * time.Second,
		Admit:          b.responses.Admit,
		AppendInTurn:   appends.Turns,
		AppendRebased:  appends.Rebased,
		Pipeline:       appends.Pipeline,
		OnCommit:       b.committed,
		OnCompact:      b.compactions.observe,
		Sync:           syncLog,
		Archive:        b.history,
		HistoryEditor:  historyEditor,
		Purges:         g.purger.Ledger(),
		Now:            b.set.Now,
	})
	if err != nil {
		return fmt.Errorf("load the data: %w", err)
	}
	g.store, g.front = s, s
	g.hub = watch.New(s, watchOptions(b.set, b.open))
	leases := lease.Options{Logger: b.log, Keys: s, Keeper: g.keeper(), Checkpoints: s}
	if shared := sharedOf(g.data); shared != nil {
		notes := sharedLeases{shared, s}
		leases.Shared, g.front = notes, sharedStore{s, notes}
	}
	g.lessor = lease.New(g.revoke, leases)
	for _, l := range s.Leases() {
		g.lessor.GrantedAt(l.ID, l.TTL, l.Owner, l.Seq)
	}
	current, compacted := s.Revision()
	g.purger.Loaded(s)
	b.log.WithFields(map[string]any{
		"revision": current, "compacted": max(compacted, 0), "bytes": s.Size().Total, "took": time.Since(start).Round(time.Millisecond).String(),
	}).Info("loaded the data")
	if quota := b.set.QuotaBackendBytes; quota > 0 && s.QuotaUsed() >= quota { // as after an import or a restore
		b.log.WithField("quota", quota).Warn("the data exceeds the quota, so writes will be refused: restart with a higher --quota-backend-bytes")
	}
	return nil
}

// patient is store.Options.Patient. A node without a leader lets its clients try another one.
func (g *generation) patient() bool {
	_, answers := g.data.Answers()
	return answers || g.backend.node == nil
}

// applied passes a change on to the lessor and the watchers. It is called in
// the order of the log, by one goroutine at a time, and does not block.
func (g *generation) applied(a store.Applied) {
	for _, l := range a.Granted {
		g.lessor.GrantedAt(l.ID, l.TTL, l.Owner, l.Seq)
	}
	for _, id := range a.Revoked {
		g.lessor.Revoked(id)
	}
	g.hub.Publish(a.Revision, a.Events, a.NoPrev)
	g.purger.Notice(a)
	if a.AuthChanged {
		g.hub.Recheck()
	}
}

// revoke revokes a lease that has expired, for the lessor.
func (g *generation) revoke(ctx context.Context, id int64) error {
	err := g.store.LeaseExpire(ctx, id)
	if errors.Is(err, store.ErrLeaseNotFound) {
		return nil
	}
	return err
}

// fail notes why the generation cannot go on, if it is the first reason.
func (g *generation) fail(err error) {
	if err == nil {
		return
	}
	select {
	case g.failed <- err:
	default:
	}
}

// watchData reports a failure of the data. The store notices it only at its next write, which may come late.
func (g *generation) watchData(ctx context.Context) {
	select {
	case <-g.data.Failed():
		err := g.data.Err()
		g.fail(err)
		if !g.data.Reopens(err) { // else requests that wait for writes of other servers would hang
			g.storing.Cancel()
		}
	case <-ctx.Done():
	}
}

// expireLeases runs the lessor whenever this server has that role.
func (g *generation) expireLeases(ctx context.Context) error {
	return g.data.Lead(ctx, func(ctx context.Context) error {
		return jobs.Start(ctx, nil, jobs.Fallible(jobs.LeaseExpiry, g.lessor.Run)).Wait()
	})
}

// endWatches ends all watch streams, if any were served.
func (g *generation) endWatches() { g.watching.Cancel() }

// stop stops what is left and closes the data. The result is why the store
// failed, if it did.
func (g *generation) stop() error {
	g.stopOnce.Do(func() {
		var errs []error
		if g.storing != nil {
			g.watching.Cancel()
			g.working.Cancel()
			errs = append(errs, g.watching.Wait(), g.working.Wait())
			g.storing.Cancel()
			g.data.GiveUp()
			err := g.storing.Wait()
			if errors.Is(err, eventlog.ErrInterrupted) {
				g.backend.log.Warn("the server stopped while a write waited for a majority of the nodes: its outcome is unknown")
				err = nil
			}
			errs = append(errs, err)
		}
		g.stopErr = errors.Join(append(errs, g.data.Close())...)
	})
	return g.stopErr
}
