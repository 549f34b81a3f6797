package deadlines_test

import (
	"context"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/lessor/deadlines"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/lease"
)

// ledger is the store of all lessors of a test. It fails the test if a lease expires before a promise to its holder.
type ledger struct {
	t *testing.T

	mu      sync.Mutex
	seq     int64
	grants  map[int64]*grant
	lessors map[uint64]*lease.Lessor
}

type grant struct {
	seq, ttl int64
	promised time.Time
}

func newLedger(t *testing.T) *ledger {
	return &ledger{t: t, grants: map[int64]*grant{}, lessors: map[uint64]*lease.Lessor{}}
}

// start replaces the lessor of a server, as a restart does.
func (s *ledger) start(server uint64, shared lease.Shared, keeper deadlines.Keeper) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := lease.New(s.revoke, lease.Options{Shared: shared, Keeper: keeper, Logger: testaid.NoLog()})
	for id, g := range s.grants {
		l.GrantedAt(id, g.ttl, 0, g.seq)
	}
	s.lessors[server] = l
}

func (s *ledger) lessor(server uint64) *lease.Lessor {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lessors[server]
}

// grant replaces any lease with that id.
func (s *ledger) grant(id int64, ttl time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seq++
	g := &grant{seq: s.seq, ttl: int64(ttl / time.Second), promised: time.Now().Add(ttl)}
	s.grants[id] = g
	for _, l := range s.lessors {
		l.GrantedAt(id, g.ttl, 0, g.seq)
	}
}

func (s *ledger) revoke(ctx context.Context, id int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.grants[id]; g != nil && ctx.Err() == nil {
		if early := time.Until(g.promised); early > 0 {
			s.t.Errorf("lease %d of %d s has expired %v early", id, g.ttl, early)
		}
		delete(s.grants, id)
		for _, l := range s.lessors {
			l.Revoked(id)
		}
	}
	return ctx.Err()
}

func (s *ledger) ids() []int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.grants))
}

func (s *ledger) exists(id int64) bool { return slices.Contains(s.ids(), id) }

// renew reports whether the renewal was acknowledged, for which confirm must also hold afterwards.
func (s *ledger) renew(server uint64, id int64, confirm func() bool) bool {
	s.mu.Lock()
	l, g, asked := s.lessors[server], s.grants[id], time.Now()
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Second)
	defer cancel()
	ttl, err := l.Renew(ctx, id)
	if g == nil || err != nil || !confirm() {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if until := asked.Add(time.Duration(min(ttl, g.ttl)) * time.Second); until.After(g.promised) {
		g.promised = until
	}
	return true
}

// run makes a server's lessor the primary one.
func (s *ledger) run(server uint64) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	l := s.lessor(server)
	running.Go(func() { _ = l.Run(ctx) }) // it returns nil
	return func() {
		cancel()
		running.Wait()
	}
}

// expectLeft checks the time that a server gives a lease.
func (s *ledger) expectLeft(server uint64, id int64, least, most time.Duration) {
	s.t.Helper()
	if l, ok := s.lessor(server).Remaining(id); !ok || l.Remaining < least || l.Remaining > most {
		s.t.Errorf("lease %d has %v left (it exists: %t), want %v to %v", id, l.Remaining, ok, least, most)
	}
}

func pass(d time.Duration) {
	time.Sleep(d) // the bubble's clock
	synctest.Wait()
}
