package pace

import (
	"testing"
	"time"
)

func TestBudget(t *testing.T) {
	for name, c := range map[string]struct {
		before Budget
		bytes  int64
		took   time.Duration
		want   Budget
	}{
		"healthy":            {unlimited, 1 << 20, time.Millisecond, unlimited},
		"thin":               {unlimited, 1 << 20, time.Second, 256 << 10},
		"very thin":          {unlimited, 16 << 10, time.Second, MinBudget},
		"late, but not thin": {unlimited, 400, time.Second, unlimited},
		"a burst":            {MinBudget, 1000, 0, MinBudget},
		"repaired":           {MinBudget, 1 << 20, time.Millisecond, 4 << 20},
	} {
		if got := c.before.after(c.bytes, c.took); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

func TestPace(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		holds      int
		held, took time.Duration // held is 0 if the connection was lost
		sent       int64
		rest       time.Duration
		up         Budget
	}{
		"10 ms away":             {1000, 12 * ms, 22 * ms, 400, 0, unlimited},
		"slow commits, or waits": {1000, 100 * ms, 3000 * ms, 400, 0, unlimited},
		"a pause in a hold":      {1, 900 * ms, 900 * ms, 400, 0, unlimited},
		"a pause in a commit":    {1, 0, 5000 * ms, 400, 0, unlimited},
		"commits time out":       {10, 0, 5000 * ms, 400, 0, unlimited},
		"a database restart":     {10, 0, ms, 400, 0, unlimited},
		"all are slow":           {1000, 100 * ms, 400 * ms, 400, 0, unlimited},
		"always slow":            {1000, 100 * ms, 200 * ms, 400, 200 * ms, unlimited},
		"always cut short":       {2, 0, 1500 * ms, 400, 2500 * ms, unlimited},
		"a slow upload":          {1, 500 * ms, 500 * ms, 64 << 10, 0, 32 << 10},
		"an upload is cut short": {1, 0, 1000 * ms, 64 << 10, 0, 16 << 10},
	} {
		p, now := Pace{Up: unlimited, Down: unlimited}, time.Now()
		for range c.holds {
			h := &Hold{Silence: time.Second, Began: now.Add(max(0, p.Resume.Sub(now))), Sent: c.sent}
			if c.held > 0 {
				h.Locked, h.Done = 1, 1+c.held.Microseconds()
			}
			now = h.Began.Add(c.took)
			p = p.after(h, c.held == 0, now)
		}
		if rest := max(0, p.Resume.Sub(now)); rest != c.rest || p.Up != c.up {
			t.Errorf("%s: a rest of %v and a budget of %d, want %v and %d", name, rest, p.Up, c.rest, c.up)
		}
	}
}
