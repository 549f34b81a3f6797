package lease

import (
	"cmp"
	"context"
	"testing"
	"testing/synctest"
	"time"
)

type keyCounts func(id int64) int

func (count keyCounts) LeaseKeys(id int64) int { return count(id) }

// TestExpiryByKeys: leases with many keys that expire together go one round at a time, and do not hold up a lock.
func TestExpiryByKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const events, huge, lock = 100, 50, 1000
		keys := func(id int64) int { return cmp.Or(map[int64]int{huge: 20_000, lock: 1}[id], 400) }
		l, s := newFake(Options{Keys: keyCounts(keys)})
		for id := range int64(events) {
			l.Granted(id+1, 10, 0)
		}
		l.Granted(lock, 11, 0)
		defer run(t, l)()
		pass(16 * time.Second)
		rounds := map[time.Duration]int{}
		for _, r := range s.gone() {
			if r.id == lock && r.at > 11*time.Second+revokeInterval {
				t.Errorf("the lock of 11 s was revoked after %v", r.at)
			}
			if r.id != lock {
				rounds[r.at] += min(keys(r.id), keysPerRound)
			}
		}
		for at, deleted := range rounds {
			if deleted > keysPerRound {
				t.Errorf("%d keys were deleted together after %v", deleted, at)
			}
		}
		if gone := len(s.gone()); gone != events+1 {
			t.Errorf("%d of %d leases were revoked", gone, events+1)
		}
	})
}

// TestSlowRounds: on a slow store, expiry leaves half of the time to clients.
func TestSlowRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := func(context.Context, int64) error {
			time.Sleep(500 * time.Millisecond)
			return nil
		}
		l := New(slow, Options{Keys: keyCounts(func(int64) int { return keysPerRound })})
		for id := range int64(20) {
			l.Granted(id+1, 10, 0)
		}
		defer run(t, l)()
		pass(20*time.Second - 1)
		if got := l.Stats().Expired; got != 10 {
			t.Errorf("%d leases were revoked in 10 s, want 10", got)
		}
	})
}
