package raftlog

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/slowleader"
)

// TestHangingDisk: writes continue without a leader whose disk hangs. If they could not, it stays.
func TestHangingDisk(t *testing.T) {
	t.Run("witness", func(t *testing.T) {
		mustPlay(t, func(w *world, a, _ *host) {
			a.disk.stalled = forever
			w.progress()
			w.wait(4 * simElection)
			w.progress()
		})
	})
	for _, c := range []struct {
		size, hanging int
		withoutProbes bool // as beside an older release
	}{{3, 1, false}, {3, 2, false}, {2, 1, false}, {3, 1, true}, {3, 2, true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			w, failure := runWorld(t, 1, false, func(w *world) {
				const ms = time.Millisecond
				w.plan = plan{size: c.size, markEvery: 1000, latency: ms, syncTime: ms, writes: 25 * ms, changes: forever, transfers: forever}
				w.healed, w.withoutProbes = true, c.withoutProbes
				w.found()
				w.progress()
				leader, end := w.anyHost(true), w.now+4*slowleader.StallElections*simElection
				term := leader.log.Status().Term
				for i := range c.hanging {
					w.hosts[(int(leader.id)-1+i)%c.size].disk.stalled = end
				}
				if 2*c.hanging < c.size {
					if w.progress(); w.now >= end {
						w.failf("the writes have waited for the disk")
					}
				} else if w.wait(end - w.now); leader.state != raft.StateLeader || leader.log.Status().Term != term {
					w.failf("the leader has given up, and nobody could take over")
				}
				w.wait(end - w.now)
				w.recover()
			})
			if failure != nil {
				t.Errorf("at %v: %v", w.now, failure)
			}
		})
	}
}

func TestHangingDatabase(t *testing.T) {
	mustPlay(t, func(w *world, a, b *host) {
		a.log.node.writing = func() uint64 { return 1 }
		if w.wait(2 * hangElections * simElection); b.state != raft.StateLeader || !a.log.Stalled() {
			w.failf("the leader has not handed over")
		}
		w.progress()
	})
}

func TestSlowDatabaseDoesNotHang(t *testing.T) {
	var h hang
	for i, write := range []struct {
		elections int
		hangs     bool
	}{{4, false}, {12, true}, {12, false}, {20, false}, {300, true}, {30, true}} {
		hangs := false
		for range write.elections {
			hangs = h.tick(uint64(i+1), 1)
		}
		if hangs != write.hangs {
			t.Errorf("write %d: want %+v", i, write)
		}
	}
}

// A write may wait for a value from the database, so a read that hangs counts sooner than a write.
func TestHangingRead(t *testing.T) {
	mustPlay(t, func(w *world, a, b *host) {
		a.log.node.vitals.values.Begin(a.log.node.now())
		w.wait(3 * simElection)
		if takeover := b.log.Vitals().Takeover; takeover == nil || takeover.From != a.id || takeover.Cause != slowleader.SlowDisk {
			w.failf("the takeover is %+v", takeover)
		}
	})
}

func TestSnapshotProgress(t *testing.T) {
	mustPlay(t, func(w *world, a, b *host) {
		var data bytes.Buffer
		a.must(a.log.WriteSnapshot(context.Background(), &data))
		rest, sender := io.Pipe()
		b.call(0, func(ctx context.Context, l *Log) error {
			return l.ReadSnapshot(ctx, io.MultiReader(io.LimitReader(&data, int64(data.Len()-1)), rest))
		}, func(error) {})
		during := b.log.Vitals()
		b.do(func() { b.must(sender.Close()) })
		if after := b.log.Vitals(); during.ReceivedBytes == 0 || during.SnapshotBytes == 0 || after.ReceivedBytes+after.SnapshotBytes != 0 {
			w.failf("during the snapshot: %+v; after it: %+v", during, after)
		}
	})
}

// After an error, the leader would send the snapshot again forever.
func TestUnneededSnapshotCountsAsReceived(t *testing.T) {
	mustPlay(t, func(w *world, a, b *host) {
		var data bytes.Buffer
		a.must(a.log.WriteSnapshot(context.Background(), &data))
		w.progress()
		b.do(func() {
			b.call(0, func(ctx context.Context, l *Log) error { return l.ReadSnapshot(ctx, &data) }, b.must)
		})
		w.progress()
	})
}

// TestSlowLeaderSwitch: a leader whose disk hangs is replaced, and that is recorded, unless it is turned off.
func TestSlowLeaderSwitch(t *testing.T) {
	for _, c := range []struct {
		disabled      string
		withoutProbes bool // so the leader resigns by itself
	}{{"", false}, {"", true}, {"slow_leader", false}, {"slow_leader", true}} {
		w, failure := runWorld(t, 1, false, func(w *world) {
			const ms = time.Millisecond
			w.plan = plan{size: 3, markEvery: 1000, latency: ms, syncTime: ms, writes: 25 * ms, changes: forever, transfers: forever}
			w.healed, w.withoutProbes = true, c.withoutProbes
			w.actions, _ = jobs.NewActions([]string{c.disabled})
			w.found()
			w.progress()
			leader, stall := w.anyHost(true), 4*slowleader.StallElections*simElection
			leader.disk.stalled = w.now + stall
			w.wait(stall - simTick)
			moved, recorded := leader.state != raft.StateLeader, len(w.actions.Latest()) > 0
			if want := c.disabled == ""; moved != want || recorded != want {
				w.failf("moved: %v; recorded: %v", moved, recorded)
			}
			w.wait(simTick)
			w.recover()
		})
		if failure != nil {
			t.Errorf("%+v at %v: %v", c, w.now, failure)
		}
	}
}
