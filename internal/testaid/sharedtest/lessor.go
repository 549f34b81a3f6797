package sharedtest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// lead: only one instance leads at a time. After the death of the leader, another one
// follows as soon as the leader's time is over. A leader stops when another one has the
// row.
func (s *Suite[L]) lead(t *testing.T) {
	a, b := s.Opened(t, t.Name()), s.Opened(t, t.Name())
	const dead = 1500 * time.Millisecond
	start := time.Now()
	s.Server.SetLessor(t, t.Name(), "dead", dead)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var leaders atomic.Int32
	began, ended := make(chan time.Duration, 10), make(chan struct{}, 10)
	lead := func(ctx context.Context) error {
		if n := leaders.Add(1); n != 1 {
			return fmt.Errorf("%d instances lead", n)
		}
		began <- time.Since(start)
		<-ctx.Done()
		leaders.Add(-1)
		ended <- struct{}{}
		return nil
	}
	done := make(chan error, 2)
	go func() { done <- a.Lead(ctx, lead) }()
	go func() { done <- b.Lead(ctx, lead) }()

	if after := <-began; after < dead {
		t.Errorf("an instance leads after %v; another had %v", after, dead)
	}
	s.Server.SetLessor(t, t.Name(), "thief", 15*time.Second)
	<-ended
	s.Server.SetLessor(t, t.Name(), "", 0)
	<-began
	cancel()
	for range 2 {
		if err := <-done; err != nil {
			t.Errorf("Lead: %v", err)
		}
	}
	if n := leaders.Load(); n != 0 {
		t.Errorf("%d instances lead after the end", n)
	}
}

// claim makes log the instance that expires leases.
func (s *Suite[L]) claim(t *testing.T, log L) {
	t.Helper()
	if held, err := log.Claim(); err != nil || !held {
		t.Fatalf("Claim: %v, %v", held, err)
	}
}

// oldLessor: an instance is paused until another one has taken over. When it wakes up, it
// must not decide anything more, but its earlier decisions remain valid.
func (s *Suite[L]) oldLessor(t *testing.T) {
	old, log := s.Opened(t, t.Name()), s.Opened(t, t.Name())
	ctx := context.Background()
	s.claim(t, old)
	if left, err := old.ExpireLeases(ctx, []int64{1}); err != nil || len(left) != 0 {
		t.Fatalf("ExpireLeases: %v, %v", left, err)
	}
	if ok, err := log.RenewLease(ctx, 2, time.Minute); err != nil || !ok {
		t.Fatalf("RenewLease: %v, %v", ok, err)
	}
	s.Server.SetLessor(t, t.Name(), "", -time.Second)
	if _, err := old.ExpireLeases(ctx, []int64{2, 3}); !errors.Is(err, s.ErrNotLessor) {
		t.Fatalf("ExpireLeases when its time is over: %v, want ErrNotLessor", err)
	}
	s.claim(t, log)
	if left, err := old.ExpireLeases(ctx, []int64{2, 3}); !errors.Is(err, s.ErrNotLessor) {
		t.Fatalf("ExpireLeases behind another lessor: %v, %v, want ErrNotLessor", left, err)
	}
	if expired, err := log.ExpiredLeases(ctx); err != nil || !slices.Equal(expired, []int64{1}) {
		t.Fatalf("ExpiredLeases: %v, %v, want the one of before", expired, err)
	}
	for id, want := range map[int64]bool{1: false, 2: true, 3: true} {
		if ok, err := old.RenewLease(ctx, id, time.Minute); err != nil || ok != want {
			t.Errorf("RenewLease(%d): %v, %v, want %v", id, ok, err, want)
		}
	}
	if err := log.ForgetLeases(ctx, []int64{1}); err != nil {
		t.Fatal(err)
	}
	if expired, err := log.ExpiredLeases(ctx); err != nil || len(expired) != 0 {
		t.Errorf("ExpiredLeases after ForgetLeases: %v, %v", expired, err)
	}
}

// notes: the other instances show the remaining times that the lessor has stored.
func (s *Suite[L]) notes(t *testing.T) {
	log := s.Opened(t, t.Name())
	ctx := context.Background()
	note := map[int64]time.Duration{1: time.Minute, 2: math.MaxInt64}
	s.claim(t, log)
	if err := log.NoteLeases(ctx, note); err != nil {
		t.Fatal(err)
	}
	if left, noted, err := log.LeaseLeft(ctx, 1); err != nil || noted {
		t.Errorf("LeaseLeft: %v, %v, %v; want nothing noted where there is nobody else", left, noted, err)
	}
	other := s.Opened(t, t.Name())
	if err := log.Report(); err != nil { // finds the other instance
		t.Fatal(err)
	}
	if err := log.NoteLeases(ctx, note); err != nil {
		t.Fatal(err)
	}
	check := func(id int64, least, most time.Duration) {
		t.Helper()
		if left, noted, err := other.LeaseLeft(ctx, id); err != nil || !noted || left < least || left > most {
			t.Errorf("LeaseLeft(%d): %v, %v, %v; want %v to %v", id, left, noted, err, least, most)
		}
	}
	check(1, 50*time.Second, time.Minute)
	check(2, 199*365*24*time.Hour, 201*365*24*time.Hour)
	if ok, err := other.RenewLease(ctx, 1, time.Hour); err != nil || !ok {
		t.Fatalf("RenewLease: %v, %v", ok, err)
	}
	check(1, 59*time.Minute, time.Hour)
	for id, want := range map[int64]time.Duration{1: time.Hour, 2: 0} { // the lessor's own notes do not count
		if left, err := log.RenewalLeft(ctx, id); err != nil || left > want || left < want-time.Minute {
			t.Errorf("RenewalLeft(%d): %v, %v; want %v", id, left, err, want)
		}
	}

	// A lessor that stores no deadlines may have renewed the lease since.
	for _, id := range []int64{3, 4} {
		if ok, err := other.RenewLease(ctx, id, 0); err != nil || !ok {
			t.Fatalf("RenewLease: %v, %v", ok, err)
		}
	}
	check(3, sqllog.MaxLeft, sqllog.MaxLeft)
	if left, err := log.ExpireLeases(ctx, []int64{4}); err != nil || len(left) != 0 {
		t.Fatalf("ExpireLeases: %v, %v", left, err)
	}
	check(4, 0, 0)
}

// clockGoesBack: the clock of a server was ahead, and another server has taken over. The
// old times must delay neither the lessor nor compaction.
func (s *Suite[L]) clockGoesBack(t *testing.T) {
	log, other := s.Opened(t, t.Name()), s.Opened(t, t.Name())
	ctx := context.Background()
	s.claim(t, log)
	if ok, err := other.RenewLease(ctx, 1, time.Second); err != nil || !ok {
		t.Fatalf("RenewLease: %v, %v", ok, err)
	}
	s.Server.SetAhead(t, t.Name())
	if held, err := log.KeepClaim(); err != nil || held {
		t.Errorf("the lessor keeps its role: %v, %v, want it to take it again", held, err)
	}
	s.claim(t, other)
	if left, err := other.ExpireLeases(ctx, []int64{1}); err != nil || len(left) != 0 {
		t.Errorf("ExpireLeases: %v, %v, want the lease to end", left, err)
	}

	if err := other.Close(); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		patient bool
		want    int64
	}{{true, 7}, {false, math.MaxInt64}, {true, math.MaxInt64}} {
		if seq, err := log.Behind(tt.patient); err != nil || seq != tt.want {
			t.Errorf("the others have read %d, %v, want %d", seq, err, tt.want)
		}
	}
}
