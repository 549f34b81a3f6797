package snapshotlock

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
)

const limit = time.Hour

type node struct {
	latency func() time.Duration
	Taker
	down, frozen atomic.Bool
}

// cluster has the node with ID i+1 at i.
type cluster []*node

func newCluster(random *rand.Rand, size int) (c cluster) {
	var mu sync.Mutex
	latency := func() time.Duration {
		mu.Lock()
		defer mu.Unlock()
		return time.Duration(random.Int64N(int64(20 * time.Millisecond)))
	}
	for range size {
		c = append(c, &node{latency: latency})
	}
	return c
}

func (n *node) ask(ctx context.Context) (State, error) {
	if n.down.Load() {
		return State{}, errors.New("connection refused")
	}
	if n.frozen.Load() {
		<-ctx.Done()
		return State{}, ctx.Err()
	}
	time.Sleep(n.latency())
	defer time.Sleep(n.latency())
	return n.State(), nil
}

func (c cluster) take(ctx context.Context, i int) (release func(), _ error) {
	return c[i].Take(ctx, limit, func() (peers []Peer) {
		for j, other := range c {
			if j != i {
				peers = append(peers, Peer{ID: uint64(j + 1), Ask: other.ask})
			}
		}
		return peers
	})
}

// TestOneAtATime: all nodes begin in the same instant, and each wants the lock again at once.
func TestOneAtATime(t *testing.T) {
	faults := map[string]func(*node){
		"idle":   func(*node) {},
		"down":   func(n *node) { n.down.Store(true) },
		"frozen": func(n *node) { n.frozen.Store(true) },
	}
	for _, size := range []int{1, 2, 3, 4, 5} {
		for name, fault := range faults {
			t.Run(fmt.Sprintf("%d and one %s", size, name), func(t *testing.T) {
				random := testaid.NewRandom(t)
				for range 10 {
					synctest.Test(t, func(t *testing.T) {
						c := newCluster(random, size+1)
						fault(c[size])
						testRounds(t, c, size)
					})
				}
			})
		}
	}
}

func testRounds(t *testing.T, c cluster, size int) {
	const rounds, snapshot = 3, 20 * time.Second
	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(2*size*rounds)*snapshot)
	defer cancel()
	var mu sync.Mutex
	var order []int
	var running atomic.Int32
	var nodes sync.WaitGroup
	for i := range size {
		nodes.Go(func() {
			for range rounds {
				release, err := c.take(ctx, i)
				if err != nil {
					t.Errorf("node %d gets no lock: %v", i, err)
					return
				}
				if running.Add(1) > 1 {
					t.Error("two nodes have the lock")
				}
				mu.Lock()
				order = append(order, i)
				mu.Unlock()
				time.Sleep(snapshot)
				running.Add(-1)
				release()
			}
		})
	}
	nodes.Wait()
	for round := range slices.Chunk(order, size) {
		if len(slices.Compact(slices.Sorted(slices.Values(round)))) != size {
			t.Fatalf("a node was passed over: %v", order)
		}
	}
}

// TestHolder: how long a node waits, by what becomes of the one that has the lock.
func TestHolder(t *testing.T) {
	for name, c := range map[string]struct {
		then func(holder *node, release func())
		want time.Duration
	}{
		"finishes":   {func(_ *node, release func()) { release() }, 0},
		"dies":       {func(n *node, _ func()) { n.down.Store(true) }, answerTerm},
		"freezes":    {func(n *node, _ func()) { n.frozen.Store(true) }, answerTerm},
		"never ends": {func(*node, func()) {}, limit - time.Minute},
		"is silent for a while": {func(n *node, release func()) {
			n.frozen.Store(true)
			time.Sleep(answerTerm / 2)
			n.frozen.Store(false)
			time.Sleep(time.Minute - answerTerm/2)
			release()
		}, time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			nodes := newCluster(testaid.NewRandom(t), 2)
			release, err := nodes.take(t.Context(), 0)
			if err != nil {
				t.Fatal(err)
			}
			due := time.Now().Add(time.Minute + c.want)
			var holder sync.WaitGroup
			defer holder.Wait()
			holder.Go(func() {
				time.Sleep(time.Minute)
				if got := nodes[1].Behind(); got != 1 {
					t.Errorf("%s: the other node waits for node %d", name, got)
				}
				c.then(nodes[0], release)
			})
			_, err = nodes.take(t.Context(), 1)
			if late := time.Since(due); err != nil || late < -time.Second || late > 3*askTimeout || nodes[1].Behind() != 0 {
				t.Errorf("%s: the lock comes %v late: %v", name, late, err)
			}
		})
	}
}

func TestCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(testaid.NewRandom(t), 2)
		if _, err := c.take(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := c.take(ctx, 1); !errors.Is(err, context.DeadlineExceeded) || c[1].State() != (State{}) {
			t.Errorf("%v, and the node still answers %+v", err, c[1].State())
		}
	})
}
