package duty

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sirupsen/logrus"
	logrustest "github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

func TestDecide(t *testing.T) {
	failing, leases, backup := trouble{failed: failedTrials}, []Kind{Leases}, []Kind{Continuous}
	for name, c := range map[string]struct {
		stuck         Kind
		trouble       trouble
		able, other   []Kind
		resigned, bar time.Duration
	}{
		"another server can":             {Continuous, failing, leases, kinds, longBar, shortBar},
		"nobody can":                     {Continuous, failing, leases, leases, longBar, 0},
		"a brief failure":                {Continuous, trouble{failed: failedTrials - 1}, leases, kinds, longBar, 0},
		"the next retry may work":        {Snapshots, trouble{unexplained: 10 * time.Minute}, leases, kinds, longBar, 0},
		"stuck although the trial works": {Continuous, trouble{unexplained: 2 * time.Minute}, leases, kinds, longBar, longBar},
		"leases would stop":              {Continuous, failing, leases, backup, longBar, 0},
		"leases matter more":             {Leases, failing, backup, leases, longBar, shortBar},
		"a duty that the holder lacks":   {Snapshots, failing, leases, []Kind{Leases, Continuous}, longBar, 0},
		"an unknown duty":                {Continuous, failing, leases, []Kind{Leases, "new"}, longBar, 0},
		"nobody took the role last time": {Continuous, failing, leases, kinds, time.Minute, 0},
	} {
		s := situation{Note{[]Kind{c.stuck}, c.able}, []Note{{}, {Able: c.other}}, map[Kind]trouble{c.stuck: c.trouble}, c.resigned}
		if got := s.decide(); got[c.stuck] != c.bar || (got == nil) != (c.bar == 0) {
			t.Errorf("%s: %v, want %v", name, got, c.bar)
		}
	}
}

// world has three servers. A free role goes to the first one that does not stand back.
type world struct {
	mu      sync.Mutex
	holders []int
	notes   map[int]Note
	back    [3]time.Time
}

type seat struct {
	*world
	id int
}

func (w *world) lock() func() {
	w.mu.Lock()
	return w.mu.Unlock
}

func (s seat) Held() bool {
	defer s.lock()()
	return s.holders[len(s.holders)-1] == s.id
}

func (s seat) Notes(context.Context) ([]Note, error) {
	defer s.lock()()
	others := maps.Clone(s.notes)
	delete(others, s.id)
	return slices.Collect(maps.Values(others)), nil
}

func (s seat) Post(_ context.Context, n Note) error {
	defer s.lock()()
	s.notes[s.id] = n
	return nil
}

func (s seat) Resign() {
	defer s.lock()()
	s.holders = append(s.holders, max(0, slices.IndexFunc(s.back[:], time.Now().After)))
}

func (s seat) StandBack(until time.Time) {
	defer s.lock()()
	s.back[s.id] = until
}

// TestHandovers plays two hours of each fault.
func TestHandovers(t *testing.T) {
	unable := map[string][]int{"the holder": {0}, "two of three": {0, 1}, "repaired, then needed": {1, 2}} // at the end
	for name, c := range map[string]struct {
		sick    func(id int, at time.Duration) bool
		hidden  bool // from the trial
		holders []int
	}{
		"healthy":                 {func(int, time.Duration) bool { return false }, false, []int{0}},
		"the holder":              {func(id int, _ time.Duration) bool { return id == 0 }, false, []int{0, 1}},
		"turned off":              {func(id int, _ time.Duration) bool { return id == 0 }, false, []int{0}},
		"two of three":            {func(id int, _ time.Duration) bool { return id < 2 }, false, []int{0, 2}},
		"all, on and off":         {func(_ int, at time.Duration) bool { return at/(5*time.Minute)%2 == 0 }, false, []int{0}},
		"the holder, on and off":  {func(id int, at time.Duration) bool { return id == 0 && at/time.Minute%2 == 0 }, false, []int{0, 1}},
		"repaired, then needed":   {func(id int, at time.Duration) bool { return (id == 0) == (at < time.Hour) }, false, []int{0, 1, 0}},
		"the holder, unexplained": {func(id int, _ time.Duration) bool { return id == 0 }, true, []int{0, 1}},
		"all, unexplained":        {func(int, time.Duration) bool { return true }, true, []int{0, 1, 2}},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Hour)
			defer cancel()
			w, began := &world{holders: []int{0}, notes: map[int]Note{}}, time.Now()
			logger, _ := logrustest.NewNullLogger()
			actions, _ := jobs.NewActions(map[string][]string{"turned off": {"stuck_duties"}}[name])
			var servers sync.WaitGroup
			for id := range w.back {
				stuck := func() bool { return c.sick(id, time.Since(began)-30*time.Second) } // the duty retries slowly
				try := func(context.Context) error {
					if c.sick(id, time.Since(began)) && !c.hidden {
						return errors.New("sick")
					}
					return nil
				}
				servers.Go(func() {
					j := Judge{Actions: actions}
					j.Run(ctx, seat{w, id}, map[Kind]Duty{Continuous: {stuck, try}}, logrus.NewEntry(logger))
					if got := len(j.Unable()) > 0; got != slices.Contains(unable[name], id) {
						t.Errorf("%s: server %d reports %v", name, id, j.Unable())
					}
				})
			}
			servers.Wait()
			if recorded := len(actions.Latest()) > 0; recorded != (len(w.holders) > 1) {
				t.Errorf("%s: the holders were %v, and the actions %v", name, w.holders, actions.Latest())
			}
			if !slices.Equal(w.holders, c.holders) {
				t.Errorf("%s: the holders were %v, want %v", name, w.holders, c.holders)
			}
		})
	}
}
