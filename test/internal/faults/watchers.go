package faults

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/test/harness"
)

// watcher notes the events of one watch.
type watcher struct {
	name  string
	start int64
	key   string // empty for all keys

	mu sync.Mutex
	// Guarded by mu.
	events    []Event
	at        int64 // everything up to this revision was received
	compacted bool  // the watch began below the compact revision, which is not a failure
	err       error
}

// Watchers has the watches of one test.
type Watchers struct {
	t       testing.TB
	running sync.WaitGroup
	cancel  context.CancelFunc
	ctx     context.Context //nolint:containedctx // ends all of them

	mu  sync.Mutex
	all []*watcher // guarded by mu
}

// NewWatchers returns Watchers without watches. They end with the test.
func NewWatchers(t testing.TB) *Watchers {
	w := &Watchers{t: t}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	t.Cleanup(func() {
		w.cancel()
		w.running.Wait()
	})
	return w
}

// Add starts a watch at a revision. clientv3 resumes it after the last event that it has
// received.
func (w *Watchers) Add(name string, c *clientv3.Client, start int64) {
	one := w.add(name, start)
	w.running.Go(func() { one.follow(w.ctx, c) })
}

// AddWanderer starts a watch at a revision. It regularly moves to another client and
// continues after the last event.
func (w *Watchers) AddWanderer(name string, clients []*clientv3.Client, start int64, rnd *rand.Rand) {
	one := w.add(name, start)
	seeds := [2]uint64{rnd.Uint64(), rnd.Uint64()}
	w.running.Go(func() { one.wander(w.ctx, clients, rand.New(rand.NewPCG(seeds[0], seeds[1]))) })
}

// AddCache starts a watch of one key at a revision, which requests progress as a cache of
// kube-apiserver does. No notification may overtake an event.
func (w *Watchers) AddCache(name string, c *clientv3.Client, key string, start int64) {
	one := w.add(name, start)
	one.key = key
	w.running.Go(func() { one.follow(w.ctx, c) })
	w.running.Go(func() {
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for w.ctx.Err() == nil {
			<-tick.C
			_ = c.RequestProgress(w.ctx) // fails while the server is down
		}
	})
}

func (w *Watchers) add(name string, start int64) *watcher {
	one := &watcher{name: name, start: start, at: start - 1}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.all = append(w.all, one)
	return one
}

func (w *watcher) follow(ctx context.Context, c *clientv3.Client) {
	option := clientv3.WithPrefix()
	if w.key != "" {
		option = clientv3.WithProgressNotify()
	}
	for resp := range c.Watch(ctx, w.key, option, clientv3.WithRev(w.start)) {
		w.take(ctx, resp)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if ctx.Err() == nil && !w.compacted && w.err == nil {
		w.err = errors.New("it ended")
	}
}

// wander uses one client for up to a second. The events of a revision come in one
// response, so the next watch begins after it.
func (w *watcher) wander(ctx context.Context, clients []*clientv3.Client, rnd *rand.Rand) {
	for ctx.Err() == nil {
		stay, cancel := context.WithTimeout(ctx, UpTo(rnd, time.Second))
		at, ended := w.seen()
		if ended != nil {
			cancel()
			return
		}
		watching := clientv3.WithRequireLeader(stay) // else it would wait at a node that is cut off
		for resp := range clients[rnd.IntN(len(clients))].Watch(watching, "", clientv3.WithPrefix(), clientv3.WithRev(at+1)) {
			if errors.Is(resp.Err(), rpctypes.ErrNoLeader) {
				break
			}
			w.take(stay, resp)
		}
		cancel()
	}
}

func (w *watcher) take(ctx context.Context, resp clientv3.WatchResponse) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := resp.Err(); err != nil {
		if ctx.Err() == nil {
			w.compacted = errors.Is(err, rpctypes.ErrCompacted) && len(w.events) == 0
			w.err = err
		}
		return
	}
	if resp.IsProgressNotify() {
		w.at = max(w.at, resp.Header.Revision)
	}
	if len(resp.Events) > 0 && resp.Events[0].Kv.ModRevision <= w.at && w.err == nil {
		w.err = fmt.Errorf("an event of revision %d came after revision %d", resp.Events[0].Kv.ModRevision, w.at)
	}
	for _, ev := range resp.Events {
		w.events = append(w.events, EventOf(ev))
		w.at = ev.Kv.ModRevision
	}
}

func (w *watcher) seen() (at int64, ended error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.at, w.err
}

// Slowest returns the revision that all watches have reached.
func (w *Watchers) Slowest() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	slowest := int64(-1)
	for _, one := range w.all {
		if at, ended := one.seen(); ended == nil && (slowest < 0 || at < slowest) {
			slowest = at
		}
	}
	return slowest
}

// Check waits until all watches have reached revision, ends them, and compares each with
// the log. It returns how many events were compared.
func (w *Watchers) Check(log []Event, revision int64) (events int) {
	t := w.t
	t.Helper()
	for _, one := range w.all {
		harness.Eventually(t, "the watch on "+one.name+" sees the last revision", func() bool {
			at, ended := one.seen()
			return at >= revision || ended != nil
		})
	}
	w.cancel()
	w.running.Wait()
	for _, one := range w.all {
		switch {
		case one.compacted:
			continue
		case one.err != nil:
			t.Errorf("the watch on %s from %d: %v", one.name, one.start, one.err)
		}
		want := slices.DeleteFunc(slices.Clone(From(log, one.start)), func(e Event) bool { return one.key != "" && e.Key != one.key })
		sameEvents(t, "the watch on "+one.name, upTo(one.events, revision), want)
		events += len(one.events)
	}
	return events
}
