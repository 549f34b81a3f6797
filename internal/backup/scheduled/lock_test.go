package scheduled

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/cluster/snapshotlock"
)

// locking returns the nodes of a cluster, of which the first leads. It fails the test if two write at once.
func locking(t *testing.T, size int, takes time.Duration) (nodes []*fixture) {
	takers := make([]snapshotlock.Taker, size)
	var writing atomic.Int32
	for i := range size {
		f := newFixture(t, "@daily", "7")
		f.takes = takes
		f.mine.Store(i == 0)
		f.opt.OwnCopy = func() bool { return true }
		var peers []snapshotlock.Peer
		for j := range size {
			if j != i {
				ask := func(context.Context) (snapshotlock.State, error) { return takers[j].State(), nil }
				peers = append(peers, snapshotlock.Peer{ID: uint64(j + 1), Ask: ask})
			}
		}
		f.opt.Lock = func(ctx context.Context, limit time.Duration) (func(), error) {
			return takers[i].Take(ctx, limit, func() []snapshotlock.Peer { return peers })
		}
		write := f.opt.Write
		f.opt.Write = func(ctx context.Context, path string) (Contents, error) {
			defer writing.Add(-1)
			if writing.Add(1) > 1 {
				t.Errorf("two nodes write a snapshot at %v", time.Now())
			}
			return write(ctx, path)
		}
		nodes = append(nodes, f)
	}
	return nodes
}

func runAll(t *testing.T, nodes []*fixture, d time.Duration) {
	var running sync.WaitGroup
	for _, f := range nodes {
		running.Go(func() { f.run(t, d) })
	}
	running.Wait()
}

// untilSecondRound is the time until an hour after the next @daily backup.
func untilSecondRound(f *fixture) time.Duration {
	return time.Until(f.opt.Schedule.Next(time.Now())) + time.Hour
}

// TestOneSnapshotAtATime: each node makes its snapshot after the start and at midnight, also if one takes longer
// than the leader's head start.
func TestOneSnapshotAtATime(t *testing.T) {
	for _, size := range []int{2, 3, 5} {
		for _, takes := range []time.Duration{time.Second, 5 * time.Minute} {
			t.Run(fmt.Sprint(size, " nodes for ", takes), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					nodes := locking(t, size, takes)
					time.Sleep(untilSecondRound(nodes[0]) + 20*time.Hour)
					runAll(t, nodes, untilSecondRound(nodes[0]))
					for i, f := range nodes {
						if got := f.files(t); len(got) != 2 {
							t.Errorf("node %d has %q", i, got)
						}
					}
				})
			})
		}
	}
}

// TestLockLooksAgain: while a node waits, another may put the snapshot into a directory that they share,
// or the node may lose its cluster.
func TestLockLooksAgain(t *testing.T) {
	for name, change := range map[string]func(leader, follower *fixture){
		"shared":  func(leader, follower *fixture) { follower.opt.Place = leader.opt.Place },
		"cut off": func(_, follower *fixture) { time.AfterFunc(3*time.Minute, func() { follower.nobody.Store(true) }) },
	} {
		synctest.Test(t, func(t *testing.T) {
			nodes := locking(t, 2, 5*time.Minute)
			change(nodes[0], nodes[1])
			runAll(t, nodes, 20*time.Minute)
			if nodes[0].written != 1 || nodes[1].written != 0 {
				t.Errorf("%s: the leader wrote %d, and the follower %d", name, nodes[0].written, nodes[1].written)
			}
		})
	}
}
