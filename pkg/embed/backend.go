package embed

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/share"
	"github.com/keelson-io/keelson/internal/cluster"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/eventlog/pipeline"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/lease/duty"
	"github.com/keelson-io/keelson/internal/purge/purger"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/internal/store/compactor"
	"github.com/keelson-io/keelson/pkg/server"
)

// backend is everything behind the gRPC services for as long as the server
// lives: the data in its present generation, and the compactor.
//
// A shared database may lose writes that this instance has seen, or records that it has
// not read yet. Then the generation ends, with all its watch streams, and another one
// is loaded. Requests wait for it for a while, but writes fail after a loss. driver.Log says
// after which failures this helps (Reopens). After others the server stops.
type backend struct {
	set      *settings
	log      *logrus.Entry
	memberID uint64

	data driver.Backend
	node *cluster.Node // data, if it is a node of a cluster; else nil

	history *archive.Archive // nil: it is turned off, or the datastore has none

	clusterID atomic.Uint64 // of the data that was opened last

	judge duty.Judge // belongs to the running generation

	jobs        *jobs.Monitor
	commits     *commitMetrics
	compactions *compactionMetrics
	responses   *server.ResponseBudget
	open        *share.Room  // memory for what users keep open
	reopened    atomic.Int64 // generations but the first, and but that of a new node's first data
	slowWrites  jobs.Limiter

	now         atomic.Pointer[moment]
	reopenErr   atomic.Pointer[error]     // of the latest attempt, while reopen runs
	lostAt      atomic.Pointer[time.Time] // when it last found that the database had lost writes
	takenBackAt atomic.Pointer[time.Time] // the same for work other than writes
	purges      *purger.Server

	keeping, working *jobs.Group // nil until run
}

// moment is the state of the backend.
type moment struct {
	phase      driver.Phase
	generation *generation   // the newest that was opened
	next       chan struct{} // closed when another moment has taken its place
}

// reopenPatience is how long a request waits while the data is opened again:
// as long as for a database that does not answer.
const reopenPatience = 5 * time.Second

// The pauses between the tries to open the data again. The first try is made
// at once, unless the generation before has not lasted for steadyTime.
var reopenBackoff = jobs.Backoff{First: 100 * time.Millisecond, Last: 5 * time.Second}

const steadyTime = time.Minute

// openBackend opens the data, which is locked from then on if it is in a directory.
func openBackend(ctx context.Context, set *settings) (*backend, error) {
	b := &backend{
		set: set, log: set.Logger, memberID: deriveID("member", set.Name), jobs: jobs.NewMonitor(set.Logger),
		commits: newCommitMetrics(), compactions: newCompactionMetrics(), responses: newResponseBudget(set), open: newConnectionBudget(set),
	}
	b.judge.Actions = set.actions
	var err error
	if b.data, err = set.place.Open(ctx, &set.data, b); err != nil {
		return nil, err
	}
	b.node, _ = b.data.(*cluster.Node)
	if b.node != nil {
		_, b.memberID = b.node.IDs()
	}
	b.history = b.newHistory()
	b.purges = b.newPurgeServer()
	opened, err := b.data.Open(ctx, nil)
	if err != nil {
		return nil, errors.Join(err, b.data.Close())
	}
	b.now.Store(&moment{generation: b.newGeneration(opened), next: make(chan struct{})})
	return b, nil
}

// Now implements driver.Server.
func (b *backend) Now() driver.ServerState {
	m := b.now.Load()
	return driver.ServerState{Phase: m.phase, Log: m.generation.data, Next: m.next}
}

// Serving implements driver.Server.
func (b *backend) Serving(ctx context.Context) (*store.Store, error) {
	g, err := b.generation(ctx)
	if err != nil {
		return nil, err
	}
	return g.store, nil
}

// load builds the index from the data and whatever lives on it.
func (b *backend) load(ctx context.Context) error {
	g := b.newest()
	err := g.load(ctx)
	for errors.Is(err, pipeline.ErrDropped) { // the database has crashed before the newest batches were durable
		err = g.load(ctx)
	}
	if err != nil {
		return err
	}
	access := g.store.Auth()
	if users, _ := access.Accounts(); users > 0 && !access.Enabled() {
		b.log.Warn("there are users, but authentication is off, so every client may do everything: see etcdctl auth status and etcdctl auth enable in docs/auth.md")
	}
	return nil
}

// newest is the newest generation, whether it serves or not.
func (b *backend) newest() *generation { return b.now.Load().generation }

// enter begins another moment. Only one goroutine at a time calls it.
func (b *backend) enter(p driver.Phase, g *generation) {
	old := b.now.Swap(&moment{phase: p, generation: g, next: make(chan struct{})})
	close(old.next)
}

// generation returns the generation that serves, and waits while one is being loaded.
// The error is the store's ErrUnavailable or ErrStopped, or that of ctx.
func (b *backend) generation(ctx context.Context) (*generation, error) {
	if m := b.now.Load(); m.phase == driver.Serving {
		return m.generation, nil
	}
	limit := time.NewTimer(reopenPatience)
	defer limit.Stop()
	for {
		m := b.now.Load()
		switch m.phase {
		case driver.Serving:
			return m.generation, nil
		case driver.Ended:
			return nil, store.ErrStopped
		}
		select {
		case <-m.next:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-limit.C:
			return nil, errReopening
		}
	}
}

// keepHistory expires the history, or discards it if it is turned off.
func (b *backend) keepHistory(ctx context.Context) {
	if b.history != nil {
		b.history.Run(ctx)
	} else if blobs := b.set.place.History(); blobs != nil {
		archive.Discard(ctx, blobs, b.log)
	}
}

func (b *backend) compactOften(ctx context.Context) error {
	return compactor.Run(ctx, b.set.policy, b.compactTarget(), compactor.SystemClock{}, b.log)
}

// keep replaces generations that have failed until ctx ends. The error is one
// that opening the data again would not cure.
func (b *backend) keep(ctx context.Context, ready func(bool)) error {
	var wait time.Duration // before the next try
	for {
		g, began := b.newest(), time.Now()
		var cause error
		select {
		case cause = <-g.failed:
		case <-ctx.Done():
			return nil
		}
		if !g.data.Reopens(cause) {
			return cause
		}
		start := time.Now()
		if start.Sub(began) > steadyTime {
			wait = 0
		}
		b.enter(driver.Reopening, g)
		ready(false)
		b.logFailure(cause)
		next, err := b.reopen(ctx, g, cause, &wait)
		if next == nil {
			b.enter(driver.Ended, g)
			return err
		}
		if g.store.Auth().Enabled() && !next.store.Auth().Enabled() {
			b.log.Warn("authentication is now off, because it is off in the reloaded data: anyone who can connect has full access. " +
				"If that is not intended, turn it on again (docs/auth.md#after-a-restore-or-repair)")
		}
		next.losses = g.losses
		if foundLoss(g, next, cause) {
			next.losses++
		}
		next.run()
		next.ship()
		if joined := errors.Is(cause, eventlog.ErrReplaced) && g.store.Position() == 0; !joined {
			b.reopened.Add(1)
		}
		b.enter(driver.Serving, next)
		ready(true)
		current, compacted := next.store.Revision()
		b.log.WithFields(logrus.Fields{
			"revision": current, "compacted": max(compacted, 0), "took": time.Since(start).Round(time.Millisecond).String(),
		}).Info("the data is open again: requests are served, and clients restart their watches")
	}
}

// foundLoss reports whether the database has lost writes between g, which ended with cause, and next. A loss that happens or
// is found while the data is opened again shows only in the raised revision. Another server may have raised it from a lower one.
func foundLoss(g, next *generation, cause error) bool {
	if errors.Is(cause, eventlog.ErrLost) {
		return true
	}
	before, _ := g.store.Revision()
	after, _ := next.store.Revision()
	return after-before >= bump.Failover/2
}

// logFailure says what has happened and what there is to do.
func (b *backend) logFailure(cause error) {
	log := b.log.WithError(cause)
	if errors.Is(cause, eventlog.ErrReplaced) {
		b.log.Info("opening the newer data that this node has received from the leader; requests wait meanwhile")
		return
	}
	if errors.Is(cause, eventlog.ErrLost) {
		b.lostAt.Store(new(time.Now().UTC()))
		log.Error("the database has lost acknowledged writes, as after a failover to a standby that lagged behind, or after a restore. Clients will list again; compare important data with other sources. Unless a restore was the cause, a synchronous standby prevents this")
		return
	}
	if errors.Is(cause, eventlog.ErrTakenBack) {
		b.takenBackAt.Store(new(time.Now().UTC()))
		log.Warn("opening the data again, to repeat the work that the database has lost; requests wait meanwhile")
		return
	}
	log.Error("opening the data again; requests wait meanwhile")
}

// reopen ends g and loads the generation after it, however long that takes;
// *wait is the pause before the next try. It returns none when ctx has ended,
// or with an error that will not go away.
func (b *backend) reopen(ctx context.Context, g *generation, cause error, wait *time.Duration) (*generation, error) {
	g.endWatches()
	b.set.backups.StopShipping()
	_ = g.stop() // why it failed is known
	defer b.reopenErr.Store(nil)
	var limit jobs.Limiter
	for {
		if !jobs.Sleep(ctx, *wait) {
			return nil, nil
		}
		*wait = reopenBackoff.After(*wait)
		next, err := b.openAgain(ctx, g)
		switch {
		case err == nil:
			return next, nil
		case errors.Is(err, eventlog.ErrCorrupt) && errors.Is(cause, eventlog.ErrLost): // a dump may still be loading
		case errors.Is(err, eventlog.ErrCorrupt), errors.Is(err, eventlog.ErrNewer), errors.Is(err, eventlog.ErrLocked):
			return nil, err
		}
		b.reopenErr.Store(&err)
		if ctx.Err() == nil && limit.Allow(err.Error(), jobs.Never) {
			b.log.WithError(err).Warn("opening the data again failed; retrying; clients get Unavailable")
		}
	}
}

// openAgain opens and loads the data that g had.
func (b *backend) openAgain(ctx context.Context, g *generation) (*generation, error) {
	opened, err := b.data.Open(ctx, g.data)
	if err != nil {
		return nil, err
	}
	next := b.newGeneration(opened)
	if err := next.load(ctx); err != nil {
		return nil, errors.Join(err, next.stop())
	}
	return next, nil
}

func (b *backend) compactTarget() compactor.Target {
	return compactor.Target{
		Revision: func() int64 {
			current, _ := b.newest().store.Revision()
			return current
		},
		Compact: func(ctx context.Context, revision int64) error {
			if b.node != nil {
				if leader, _ := b.node.Leader(); !leader.Here {
					return nil // the leader does
				}
			}
			g, err := b.generation(ctx)
			if err == nil {
				_, err = g.store.Compact(auth.Internal(ctx), &pb.CompactionRequest{Revision: revision})
			}
			if errors.Is(err, store.ErrCompacted) {
				return nil // a client was faster
			}
			return err
		},
	}
}

// settle lets the present generation be the last one.
func (b *backend) settle() {
	_ = b.keeping.Stop() // the server has heard of a failure
}

// endWatches ends all watch streams.
func (b *backend) endWatches() { b.newest().endWatches() }

// stop stops what is left, after the last request was answered, and closes
// the data. The result is why the store failed, if it did.
func (b *backend) stop() error {
	var err error
	if b.working != nil {
		b.settle()
		b.set.backups.StopShipping()
		err = b.working.Stop()
	}
	if b.now.Load().phase != driver.Ended { // else the generation was stopped, and why is known
		b.handOver()
		err = errors.Join(err, b.stopLast())
	}
	return errors.Join(err, b.data.Close())
}

// stopLast stops the last generation. It may have failed just before the stop or during
// it. If a running server would have opened the data again, the next start does so, and
// the stop has not failed.
func (b *backend) stopLast() error {
	g := b.newest()
	switch err := g.stop(); {
	case err == nil || !g.data.Reopens(err):
		return err
	case errors.Is(err, eventlog.ErrLost):
		b.logFailure(err)
	default:
		b.log.WithError(err).Warn("the data became unavailable while the server stopped; the next start opens it again")
	}
	return nil
}

// handOver lets another node lead, if there are others.
func (b *backend) handOver() {
	if b.node != nil {
		b.node.HandOver()
	}
}
