package deadlines_test

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/lessor/deadlines"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/lease"
)

const claimTerm = 15 * time.Second

// database has the tables of a shared database. The tests of package sqllog cover their statements.
type database struct {
	*ledger
	lease.Notes // for the methods that no test needs
	resign      func()

	mu        sync.Mutex
	old       map[uint64]bool // instances of a release that stores no mark
	holder    uint64
	tenure    int
	lastClaim time.Time // zero while the holder keeps claiming
	others    bool
	failing   bool // stores fail
	marked    bool
	stored    map[int64]time.Time
	renewed   map[int64]time.Time
	commits   int
}

func withDatabase(t *testing.T, test func(db *database)) {
	synctest.Test(t, func(t *testing.T) {
		db := &database{
			ledger: newLedger(t), resign: func() {}, others: true,
			old: map[uint64]bool{}, stored: map[int64]time.Time{}, renewed: map[int64]time.Time{},
		}
		db.restart(1, false)
		db.restart(2, false)
		defer func() { db.resign() }()
		test(db)
	})
}

func (db *database) locked(change func()) {
	db.mu.Lock()
	defer db.mu.Unlock()
	change()
}

func (db *database) restart(id uint64, old bool) {
	if db.holder == id {
		db.lapse()
		db.holder = 0
	}
	db.old[id] = old
	if old {
		db.start(id, db, nil)
	} else {
		db.start(id, db, deadlines.Shared(db, testaid.NoLog()))
	}
}

// lapse ends the holder's claims, and waits until the role is free.
func (db *database) lapse() {
	db.locked(func() {
		if db.lastClaim.IsZero() {
			db.lastClaim = time.Now()
		}
	})
	db.resign()
	pass(time.Until(db.lastClaim.Add(claimTerm)))
}

func (db *database) take(id uint64) {
	db.lapse()
	db.locked(func() {
		if db.old[id] || db.holder != id && !db.marked {
			db.marked = false
			clear(db.stored)
			clear(db.renewed)
		}
		db.stored = db.latest()
		for lease, until := range db.stored {
			db.stored[lease] = until.Add(time.Since(db.lastClaim) - claimTerm)
		}
		if db.holder != id {
			db.tenure++
		}
		db.holder, db.lastClaim = id, time.Time{}
	})
	db.resign = db.run(id)
	synctest.Wait()
}

func (db *database) latest() map[int64]time.Time {
	all := maps.Clone(db.stored)
	for id, until := range db.renewed {
		if until.After(all[id]) {
			all[id] = until
		}
	}
	return all
}

func (db *database) renew(server uint64, id int64) bool {
	return db.ledger.renew(server, id, func() bool { return true })
}

func (db *database) Claim() (c deadlines.Claim) {
	db.locked(func() { c = deadlines.Claim{Tenure: db.tenure, Confirmed: db.lastClaim, Others: db.others} })
	if c.Confirmed.IsZero() {
		c.Confirmed = time.Now()
	}
	c.Until = c.Confirmed.Add(claimTerm)
	return c
}

func (db *database) Recall(context.Context) (map[int64]time.Duration, bool, error) {
	db.mu.Lock()
	defer db.mu.Unlock()
	left := map[int64]time.Duration{}
	for id, until := range db.latest() {
		left[id] = time.Until(until)
	}
	return left, db.marked, nil
}

func (db *database) commit(change func()) error {
	db.mu.Lock()
	defer db.mu.Unlock()
	if db.failing {
		return errors.New("no answer")
	}
	db.commits++
	change()
	return nil
}

func (db *database) Store(_ context.Context, left map[int64]time.Duration) error {
	return db.commit(func() {
		for id, d := range left {
			if d > time.Until(db.stored[id]) {
				db.stored[id] = time.Now().Add(d)
			}
		}
	})
}

func (db *database) Mark(_ context.Context, set bool) error {
	return db.commit(func() {
		if db.marked = set; !set {
			clear(db.stored)
		}
	})
}

func (db *database) Renew(_ context.Context, id int64, ttl time.Duration) (bool, error) {
	return true, db.commit(func() { db.renewed[id] = time.Now().Add(ttl) })
}

func (db *database) RenewLease(ctx context.Context, id int64, ttl time.Duration) (bool, error) {
	return db.Renew(ctx, id, ttl)
}

func (db *database) NoteLeases(ctx context.Context, left map[int64]time.Duration) error {
	return db.Store(ctx, left)
}

func (db *database) ExpireLeases(_ context.Context, ids []int64) (map[int64]time.Duration, error) {
	db.mu.Lock()
	defer db.mu.Unlock()
	left := map[int64]time.Duration{}
	for _, id := range ids {
		if d := time.Until(db.renewed[id]); d > 0 {
			left[id] = d
		}
	}
	return left, nil
}

func (db *database) ForgetLeases(_ context.Context, ids []int64) error {
	for _, id := range ids {
		db.locked(func() {
			delete(db.stored, id)
			delete(db.renewed, id)
		})
	}
	return nil
}

func (*database) ExpiredLeases(context.Context) ([]int64, error)           { return nil, nil }
func (db *database) LeaseExists(_ context.Context, id int64) (bool, error) { return db.exists(id), nil }

// TestSharedTakeover: instance 1 has been the lessor for 20 of a lease's 60 minutes.
func TestSharedTakeover(t *testing.T) {
	const kept, full = 40 * time.Minute, time.Hour
	for _, tt := range []struct {
		name   string
		others bool
		act    func(db *database)
		next   uint64
		left   time.Duration
	}{
		{"crash", true, func(*database) {}, 2, kept},
		{"both restart", true, func(db *database) {
			db.restart(1, false)
			db.restart(2, false)
		}, 2, kept},
		{"rolling restart", true, func(db *database) {
			db.locked(func() { db.others = false })
			db.take(2)
			pass(10 * time.Second)
			db.restart(1, false)
		}, 1, kept},
		{"a last renewal at the lessor", true, func(db *database) { db.renew(1, 1) }, 2, full},
		{"a last renewal at the other instance", true, func(db *database) { db.renew(2, 1) }, 2, full},
		{"an old lessor in between", true, func(db *database) {
			db.restart(2, true)
			db.take(2)
			pass(10 * time.Minute)
			db.renew(2, 1)
		}, 1, full},
		{"alone", false, func(*database) {}, 1, kept},
		{"alone, and a newcomer renews", false, func(db *database) { db.renew(2, 1) }, 1, full},
		{"alone, and a newcomer takes over", false, func(db *database) { db.renew(1, 1) }, 2, full},
		{"alone, and a newcomer in between", false, func(db *database) {
			db.take(2)
			db.renew(2, 1)
		}, 1, full},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withDatabase(t, func(db *database) {
				db.others = tt.others
				db.take(1)
				db.grant(1, time.Hour)
				pass(20 * time.Minute)
				tt.act(db)
				db.take(tt.next)
				db.expectLeft(tt.next, 1, tt.left-claimTerm, min(full, tt.left+35*time.Second))
			})
		})
	}
}

// TestSharedWrites: renewals cost at most the one commit that shows them to other instances.
func TestSharedWrites(t *testing.T) {
	for _, others := range []bool{false, true} {
		for _, interval := range []time.Duration{100 * time.Millisecond, 5 * time.Second, time.Minute} {
			withDatabase(t, func(db *database) {
				db.others = others
				db.take(1)
				db.grant(1, 3*time.Minute)
				pass(3 * time.Second)
				db.locked(func() { db.commits = 0 })
				for range 100 {
					pass(interval)
					if !db.renew(1, 1) {
						t.Fatal("the lease was not renewed")
					}
				}
				if most := min(100, int(100*interval/(2*time.Second))); !others && db.commits > 0 || db.commits > most {
					t.Errorf("%d commits for 100 renewals, %v apart; other instances: %t", db.commits, interval, others)
				}
			})
		}
	}
}

func TestSharedFrequentChanges(t *testing.T) {
	for _, others := range []bool{false, true} {
		for _, ttl := range []time.Duration{10 * time.Second, 10 * time.Minute} {
			withDatabase(t, func(db *database) {
				db.others = others
				db.take(1)
				db.grant(1, ttl)
				db.grant(2, ttl)
				limit := time.Now().Add(ttl + 3*time.Minute)
				for next := uint64(1); db.exists(1); db.take(next) {
					if time.Now().After(limit) {
						t.Fatalf("an abandoned lease of %v is still there; other instances: %t", ttl, others)
					}
					if !db.renew(next, 2) {
						t.Fatal("the lease was not renewed")
					}
					pass(5 * time.Second)
					if others {
						next = 3 - next
					}
				}
			})
		}
	}
}

func TestSharedGrace(t *testing.T) {
	for next := range uint64(2) {
		withDatabase(t, func(db *database) {
			db.others = next > 0
			db.take(1)
			db.grant(1, time.Minute)
			pass(59 * time.Second)
			db.lapse()
			pass(time.Hour)
			db.take(next + 1)
			db.expectLeft(next+1, 1, 20*time.Second, 30*time.Second)
		})
	}
}

// TestPausedLessor: a lessor that may have been replaced stores every renewal.
func TestPausedLessor(t *testing.T) {
	withDatabase(t, func(db *database) {
		db.others = false
		db.take(1)
		db.grant(1, time.Hour)
		db.locked(func() { db.lastClaim = time.Now() })
		pass(claimTerm)
		if !db.renew(1, 1) || time.Until(db.renewed[1]) != time.Hour {
			t.Errorf("the renewal is stored until %v", db.renewed[1])
		}
	})
}

func TestSharedRandomFaults(t *testing.T) {
	for seed := range uint64(60) {
		withDatabase(t, func(db *database) {
			r := rand.New(rand.NewPCG(seed, 0))
			db.take(1)
			for range 300 {
				id, lease := r.Uint64N(2)+1, r.Int64N(6)+1
				switch action := r.IntN(20); {
				case action < 3:
					db.take(id)
				case action == 3:
					db.restart(id, r.IntN(4) == 0)
				case action < 6:
					db.locked(func() { db.others, db.failing = r.IntN(3) == 0, r.IntN(4) == 0 })
				case action < 9:
					pass(time.Duration(r.IntN(200)) * time.Second)
				case !db.exists(lease):
					db.grant(lease, time.Duration(lease*lease*30)*time.Second)
				default:
					db.renew(id, lease)
				}
				pass(time.Duration(r.IntN(2000)) * time.Millisecond)
			}
			db.take(1)
			pass(20 * time.Minute)
			if left := db.ids(); len(left) > 0 {
				t.Errorf("leases %v have not expired", left)
			}
		})
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}
