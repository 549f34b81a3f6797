package raftlog

import (
	"fmt"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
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
	for _, c := range []struct{ size, hanging int }{{3, 1}, {3, 2}, {2, 1}} {
		t.Run(fmt.Sprint(c.hanging, " of ", c.size), func(t *testing.T) {
			w, failure := runWorld(t, 1, false, func(w *world) {
				const ms = time.Millisecond
				w.plan = plan{size: c.size, markEvery: 1000, latency: ms, syncTime: ms, writes: 25 * ms, changes: forever, transfers: forever}
				w.healed = true
				w.found()
				w.progress()
				leader, end := w.anyHost(true), w.now+4*stallElections*simElection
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
