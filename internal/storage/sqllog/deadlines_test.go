package sqllog_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/lessor/deadlines"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
)

// lessor is an instance that takes the lessor's role when the test says so.
type lessor struct {
	deadlines.Database
	log driver.Log
}

func (d database) lessor(t *testing.T) lessor {
	log := d.load(t, d.url(d.name), testaid.NoLog())
	return lessor{log.(interface{ Roster() driver.Roster }).Roster().(deadlines.Database), log.(driver.Log)}
}

// during calls fn in one term of l.
func (l lessor) during(t *testing.T, fn func()) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var leading sync.WaitGroup
	defer leading.Wait()
	defer cancel()
	began := make(chan struct{})
	begin := sync.OnceFunc(func() { close(began) })
	leading.Go(func() {
		_ = l.log.Lead(ctx, func(term context.Context) error { // which returns no error
			begin()
			<-term.Done()
			return nil
		})
	})
	select {
	case <-began:
		fn()
	case <-ctx.Done():
		t.Fatal("the instance does not become the lessor")
	}
}

// moveClock has the effect of a step of the database's clock, or of that much time without a lessor.
func (d database) moveClock(t *testing.T, hours string) {
	t.Helper()
	prefix := "UPDATE NAME.keelson_"
	if d.pg != nil {
		prefix = "UPDATE NAME."
	}
	for _, table := range []string{"lessor", "deadline", "renewal"} {
		d.exec(t, prefix+table+" SET until = until - INTERVAL '"+hours+"' HOUR")
	}
}

// TestDeadlinesAcrossClaims: what a claim leaves of the deadlines and renewals of the previous term.
func TestDeadlinesAcrossClaims(t *testing.T) {
	for _, tt := range []struct {
		name           string
		marked, regain bool
		hours          string
		kept           bool
	}{
		{name: "takeover", marked: true, hours: "0", kept: true},
		{name: "takeover after a day", marked: true, hours: "24", kept: true},
		{name: "takeover after the clock went back", marked: true, hours: "-24"},
		{name: "takeover without the mark", hours: "0"},
		{name: "regained after a day", regain: true, hours: "24", kept: true},
		{name: "regained after the clock went back", marked: true, regain: true, hours: "-24"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			eachDatabase(t, func(t *testing.T, d database) {
				first, ctx := d.lessor(t), t.Context()
				first.during(t, func() {
					testaid.Must(t, first.Store(ctx, map[int64]time.Duration{1: time.Hour, 2: time.Hour, 3: -10 * time.Minute}))
					testaid.Must(t, first.Store(ctx, map[int64]time.Duration{1: time.Minute})) // as if it came late
					for _, id := range []int64{2, 4} {
						_, err := first.Renew(ctx, id, 2*time.Hour)
						testaid.Must(t, err)
					}
					if tt.marked {
						testaid.Must(t, first.Mark(ctx, true))
					}
					d.moveClock(t, tt.hours)
				})
				next := first
				if !tt.regain {
					next = d.lessor(t)
				}
				tenure := next.Claim().Tenure
				next.during(t, func() {
					if unbroken := next.Claim().Tenure == tenure; unbroken != (tt.regain && tt.kept) {
						t.Errorf("the tenure is unbroken: %t", unbroken)
					}
					left, marked, err := next.Recall(ctx)
					testaid.Must(t, err)
					if marked != (tt.marked && tt.kept) || !tt.kept && len(left) > 0 {
						t.Fatalf("marked: %t, with %v", marked, left)
					}
					for id, want := range map[int64]time.Duration{1: time.Hour, 2: 2 * time.Hour, 3: -10 * time.Minute, 4: 2 * time.Hour} {
						if tt.kept && (left[id] > want || left[id] < want-2*time.Minute) {
							t.Errorf("lease %d has %v left, want %v", id, left[id], want)
						}
					}
				})
			})
		})
	}
}

// TestMarkAndTenure: only the lessor changes the mark, and an instance notices that another one has had the role.
func TestMarkAndTenure(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		a, b, ctx := d.lessor(t), d.lessor(t), t.Context()
		expect := func(want bool) {
			t.Helper()
			if _, marked, err := a.Recall(ctx); err != nil || marked != want {
				t.Errorf("marked: %t, %v; want %t", marked, err, want)
			}
		}
		a.during(t, func() {
			if b.Mark(ctx, true) == nil {
				t.Error("an instance without the role has set the mark")
			}
			expect(false)
			testaid.Must(t, a.Mark(ctx, true))
			expect(true)
		})
		tenure := a.Claim().Tenure
		b.during(t, func() { testaid.Must(t, b.Mark(ctx, false)) })
		expect(false)
		a.during(t, func() {
			if a.Claim().Tenure == tenure {
				t.Error("the tenure is unbroken")
			}
		})
	})
}
