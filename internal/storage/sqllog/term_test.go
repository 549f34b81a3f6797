package sqllog_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/lease"
	"github.com/keelson-io/keelson/internal/lease/deadlines"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
)

// lessor is an instance that takes the lessor's role when the test says so.
type lessor struct {
	deadlines.Keeper
	log driver.Log
}

func (d database) lessor(t *testing.T) lessor {
	log := d.load(t, d.url(d.name), testaid.NoLog())
	return lessor{log.(driver.SharedLog).LessorRole(), log.(driver.Log)}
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

// table returns the name of a table for exec.
func (d database) table(name string) string {
	if d.pg != nil {
		return "NAME." + name
	}
	return "NAME.keelson_" + name
}

// TestTerms: a term follows the previous one only if it finds all renewals that other instances have stored since.
func TestTerms(t *testing.T) {
	moveClock := func(hours string) func(*testing.T, database) {
		return func(t *testing.T, d database) {
			for _, name := range []string{"lessor", "renewal"} {
				d.exec(t, "UPDATE "+d.table(name)+" SET until = until - INTERVAL '"+hours+"' HOUR WHERE until < '2100-01-01'")
			}
		}
	}
	for name, c := range map[string]struct {
		between func(*testing.T, database)
		follows bool
	}{
		"takeover":            {moveClock("0"), true},
		"an hour later":       {moveClock("1"), true},
		"the clock went back": {moveClock("-24"), false},
		"an older release":    {func(t *testing.T, d database) { d.exec(t, "DELETE FROM "+d.table("renewal")+" WHERE NOT expired") }, false},
	} {
		t.Run(name, func(t *testing.T) {
			eachDatabase(t, func(t *testing.T, d database) {
				a, b, ctx := d.lessor(t), d.lessor(t), t.Context()
				notes := b.log.(lease.Notes)
				var first deadlines.Term
				a.during(t, func() {
					var err error
					first, err = a.Term(ctx)
					testaid.Must(t, err)
					_, err = notes.RenewLease(ctx, 1, 2*time.Hour)
					testaid.Must(t, err)
					testaid.Must(t, a.log.(lease.Notes).NoteLeases(ctx, map[int64]time.Duration{2: time.Hour}))
					c.between(t, d)
				})
				b.during(t, func() {
					next, err := b.Term(ctx)
					testaid.Must(t, err)
					if first.Number == 0 || next.Number == first.Number || (next.Previous == first.Number) != c.follows {
						t.Errorf("%+v follows %+v", next, first)
					}
					for id, want := range map[int64]bool{1: c.follows, 2: false} {
						if _, noted, err := notes.LeaseLeft(ctx, id); err != nil || noted != want {
							t.Errorf("lease %d has a note: %t, %v", id, noted, err)
						}
					}
					for l, want := range map[lessor]bool{a: false, b: true} {
						if held, err := l.Confirm(ctx); err != nil || held != want {
							t.Errorf("the role is confirmed: %t, %v; want %t", held, err, want)
						}
					}
				})
			})
		})
	}
}

// TestLostClaim: the next lessor must not repeat a term whose claim a failover has taken back. It would pass on that lessor's checkpoint
// as its own, with the ages of leases that it has renewed.
func TestLostClaim(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		term := func() (term deadlines.Term) {
			l := d.lessor(t)
			l.during(t, func() {
				var err error
				term, err = l.Term(t.Context())
				testaid.Must(t, err)
			})
			return term
		}
		renewal, saved := d.table("renewal"), d.table("saved")
		first := term()
		d.exec(t, "CREATE TABLE "+saved+" AS SELECT * FROM "+renewal)
		lost := term()
		d.exec(t, "DELETE FROM "+renewal, "INSERT INTO "+renewal+" SELECT * FROM "+saved)
		if next := term(); next.Number == lost.Number || next.Previous != first.Number {
			t.Errorf("%+v follows %+v, after %+v was lost", next, first, lost)
		}
	})
}
