package lease

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/lease/deadlines"
	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/internal/testaid"
)

// site is a log in memory, which one server after another opens. Tests use it in a synctest bubble.
type site struct {
	t     *testing.T
	disk  memlog.Disk
	log   *memlog.Log
	store *store.Store
	*Lessor
	term  uint64
	fault memlog.Fault // of the next lessor's first write
	stop  func()

	mu      sync.Mutex
	revoked map[int64]time.Time // mu
}

// role is the Keeper of one term.
type role struct {
	term    deadlines.Term
	deposed bool
}

func (r *role) Term(context.Context) (deadlines.Term, error) { return r.term, nil }
func (r *role) Confirm(context.Context) (bool, error)        { return !r.deposed, nil }

func newSite(t *testing.T) *site {
	s := &site{t: t, revoked: make(map[int64]time.Time), stop: func() {}}
	s.takeOver(false)
	t.Cleanup(func() { s.stop() })
	return s
}

// takeOver starts the next lessor, which may be of a release without checkpoints.
func (s *site) takeOver(older bool) {
	s.stop()
	s.term++
	s.log = s.disk.Open(nil)
	s.log.InjectFault(s.fault)
	s.fault = memlog.NoFault
	st, err := store.Open(s.t.Context(), s.log, store.Options{Logger: testaid.NoLog()})
	testaid.Must(s.t, err)
	opt := Options{Logger: testaid.NoLog(), Checkpoints: st}
	if !older {
		opt.Keeper = &role{term: deadlines.Term{Number: s.term, Previous: s.term - 1}}
	}
	l := New(st.LeaseExpire, opt)
	grant := func(leases []store.Lease) {
		for _, g := range leases {
			l.GrantedAt(g.ID, g.TTL, g.Owner, g.Seq)
		}
	}
	grant(st.Leases())
	applied := func(a store.Applied) {
		grant(a.Granted)
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, id := range a.Revoked {
			l.Revoked(id)
			s.revoked[id] = time.Now()
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = st.Run(ctx, store.Listener{OnApply: applied}) }) // requests report its errors
	running.Go(func() { _ = l.Run(ctx) })                                    // which returns nil
	s.store, s.Lessor = st, l
	s.stop = func() {
		cancel()
		running.Wait()
	}
	synctest.Wait()
}

func (s *site) grant(ttl time.Duration) int64 {
	resp, err := s.store.LeaseGrant(s.t.Context(), 0, int64(ttl/time.Second))
	testaid.Must(s.t, err)
	return resp.ID
}

func (s *site) left(id int64) time.Duration {
	l, _ := s.Remaining(id)
	return l.Remaining
}

func (s *site) revokedAt(id int64) (time.Time, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, ok := s.revoked[id]
	return at, ok
}

// TestEventsExpire: with a takeover every ten minutes, at any moment between two checkpoints, Events are at most ten minutes late.
func TestEventsExpire(t *testing.T) {
	const ttl, downtime = 61 * time.Minute, 15 * time.Second
	for _, busy := range []bool{false, true} {
		for term := 9 * time.Minute; term <= 10*time.Minute; term += 14750 * time.Millisecond {
			t.Run(fmt.Sprint(busy, term), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s, due := newSite(t), make(map[int64]time.Time)
					for round := range 9 {
						for end := time.Now().Add(term); time.Now().Before(end); pass(min(5*time.Second, time.Until(end))) {
							if round == 0 {
								due[s.grant(ttl)] = time.Now().Add(ttl)
							} else if busy {
								s.grant(15 * time.Second)
							}
						}
						s.stop()
						pass(downtime)
						s.takeOver(false)
					}
					var latest time.Duration
					for id, due := range due {
						at, ok := s.revokedAt(id)
						if !ok || at.Before(due) || at.Sub(due) > 10*time.Minute {
							t.Fatalf("a lease has expired: %t, %v after its time", ok, at.Sub(due))
						}
						latest = max(latest, at.Sub(due))
					}
					t.Logf("up to %v late", latest)
				})
			})
		}
	}
}

// TestNoLeaseExpiresEarly mixes renewals, takeovers, older releases and failed writes.
func TestNoLeaseExpiresEarly(t *testing.T) {
	for seed := range uint64(40) {
		synctest.Test(t, func(t *testing.T) {
			s, random := newSite(t), rand.New(rand.NewPCG(seed, 0))
			var ids []int64
			promised := make(map[int64]time.Time)
			for range 300 {
				switch n := random.IntN(20); {
				case n < 3 || len(ids) == 0:
					ttl := time.Duration(10+random.IntN(900)) * time.Second
					ids = append(ids, s.grant(ttl))
					promised[ids[len(ids)-1]] = time.Now().Add(ttl)
				case n < 9:
					id, sent := ids[max(0, len(ids)-1-random.IntN(8))], time.Now()
					if n == 3 {
						s.log.InjectFault([]memlog.Fault{memlog.FailUnpersisted, memlog.FailPersisted, memlog.FailFull}[random.IntN(3)])
					}
					if ttl, err := s.Renew(t.Context(), id); err == nil {
						promised[id] = sent.Add(time.Duration(ttl) * time.Second)
					}
					s.log.InjectFault(memlog.NoFault)
				case n < 13:
					s.takeOver(n == 9)
				default:
					pass(time.Duration(random.IntN(60)) * time.Second)
				}
				for id, until := range promised {
					at, gone := s.revokedAt(id)
					if !gone {
						at = time.Now().Add(s.left(id))
					}
					if at.Before(until) {
						t.Fatalf("seed %d: a lease expires %v early", seed, until.Sub(at))
					}
				}
			}
		})
	}
}

// TestTakeover: what the next lessor gives a lease of ten minutes.
func TestTakeover(t *testing.T) {
	const ttl = 10 * time.Minute
	renew := func(s *site, id int64) {
		_, err := s.Renew(s.t.Context(), id)
		testaid.Must(s.t, err)
	}
	// A single server cannot read the number of its term at one start, but can at the next.
	renewInAnotherTerm := func(s *site, id int64) {
		own := s.term
		s.term, s.fault = 100, memlog.FailFull
		s.takeOver(false)
		renew(s, id)
		s.term = own
	}
	for name, c := range map[string]struct {
		after time.Duration
		then  func(*site, int64)
		want  time.Duration
	}{
		"too young":          {59 * time.Second, func(*site, int64) {}, ttl},
		"not renewed":        {2 * time.Minute, func(*site, int64) {}, 8 * time.Minute},
		"two takeovers":      {2 * time.Minute, func(s *site, _ int64) { s.takeOver(false) }, 8 * time.Minute},
		"renewed":            {2 * time.Minute, renew, ttl},
		"renewed in between": {2 * time.Minute, renewInAnotherTerm, ttl},
		"an older release":   {2 * time.Minute, func(s *site, _ int64) { s.takeOver(true) }, ttl},
		"renewed, abandoned": {0, func(s *site, id int64) { renew(s, id); s.takeOver(false); pass(time.Minute) }, 9 * time.Minute},
		"almost expired":     {9 * time.Minute, func(s *site, _ int64) { pass(45 * time.Second); s.grant(ttl) }, deadlines.Interval},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t)
				id := s.grant(ttl)
				pass(c.after)
				c.then(s, id)
				s.takeOver(false)
				if got := s.left(id); got != c.want {
					t.Errorf("%v left, want %v", got, c.want)
				}
			})
		})
	}
}

// TestCheckpointWear counts the batches that checkpoints add in an hour.
func TestCheckpointWear(t *testing.T) {
	for name, c := range map[string]struct {
		ttl          time.Duration
		every        func(*site, int64)
		batches, own int64
	}{
		"beside other writes":       {2 * time.Hour, func(s *site, _ int64) { s.grant(1000 * time.Hour) }, 360, 0},
		"a lease that is renewed":   {2 * time.Hour, func(s *site, id int64) { _, _ = s.Renew(s.t.Context(), id) }, 0, 0},
		"an Event and nothing else": {61 * time.Minute, func(*site, int64) {}, 0, 60},
		"a lease of a year":         {365 * 24 * time.Hour, func(*site, int64) {}, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t)
				id := s.grant(c.ttl)
				for range 360 {
					pass(10 * time.Second)
					c.every(s, id)
				}
				if own := int64(s.store.Position()) - 1 - c.batches; own != c.own {
					t.Errorf("%d batches, want %d", own, c.own)
				}
			})
		})
	}
}

// TestFirstRenewalsShareAWrite: only the first renewal of a listed lease waits for the log.
func TestFirstRenewalsShareAWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		var ids []int64
		for range 500 {
			ids = append(ids, s.grant(time.Hour))
		}
		pass(time.Minute)
		for _, most := range []int64{50, 0} {
			before := s.store.Position()
			var renewing sync.WaitGroup
			for _, id := range ids {
				renewing.Go(func() {
					if _, err := s.Renew(t.Context(), id); err != nil {
						t.Error(err)
					}
				})
			}
			renewing.Wait()
			pass(2 * time.Minute)
			if got := int64(s.store.Position() - before); got > most {
				t.Errorf("%d batches, want at most %d", got, most)
			}
		}
	})
}

// TestDeposedLessor: a lessor that has slept through a takeover acknowledges nothing from its memory.
func TestDeposedLessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _, _ := newMeeting()
		alone, _ := newFake(Options{Keeper: &role{deposed: true}})
		shared := New(m.revoke, Options{Keeper: &role{deposed: true}, Shared: m})
		m.lessors = []*Lessor{alone, shared}
		m.grant(1, 10)
		defer run(t, alone)()
		defer run(t, shared)()
		if _, err := alone.Renew(t.Context(), 1); !errors.Is(err, ErrNotPrimary) {
			t.Errorf("without other lessors: %v", err)
		}
		_, err := shared.Renew(t.Context(), 1)
		m.set(func() {
			if left := time.Until(m.until[1]); err != nil || left != 10*time.Second {
				t.Errorf("the next lessor finds a renewal for %v: %v", left, err)
			}
		})
	})
}
