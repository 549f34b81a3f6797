package sqllog

import (
	"testing"
	"time"
)

func TestBudget(t *testing.T) {
	for name, c := range map[string]struct {
		before budget
		bytes  int64
		took   time.Duration
		want   budget
	}{
		"healthy":            {unlimited, 1 << 20, time.Millisecond, unlimited},
		"thin":               {unlimited, 1 << 20, time.Second, 256 << 10},
		"very thin":          {unlimited, 16 << 10, time.Second, minBudget},
		"late, but not thin": {unlimited, 400, time.Second, unlimited},
		"a burst":            {minBudget, 1000, 0, minBudget},
		"repaired":           {minBudget, 1 << 20, time.Millisecond, 4 << 20},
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
		up         budget
	}{
		"10 ms away":             {1000, 12 * ms, 22 * ms, 400, 0, unlimited},
		"slow commits, or waits": {1000, ms, 3000 * ms, 1 << 20, 0, unlimited},
		"large batches":          {1000, 100 * ms, 110 * ms, 4 << 20, 0, unlimited},
		"one hiccup":             {1, 300 * ms, 300 * ms, 400, 0, unlimited},
		"always slow":            {1000, 100 * ms, 200 * ms, 400, 200 * ms, unlimited},
		"all are slow":           {1000, 100 * ms, 300 * ms, 400, 0, unlimited},
		"a slow upload":          {1, 500 * ms, 500 * ms, 64 << 10, 500 * ms, 32 << 10},
		"cut short":              {1, 0, 1500 * ms, 400, 3500 * ms, minBudget},
		"a database restart":     {10, 0, ms, 400, 0, unlimited},
		"a long outage":          {1, 0, time.Minute, 400, 0, minBudget},
	} {
		p, now := pace{up: unlimited, down: unlimited}, time.Now()
		for range c.holds {
			h := &Hold{began: now.Add(p.rest(now)), sent: c.sent}
			if c.held > 0 {
				h.Locked, h.Done = 1, 1+c.held.Microseconds()
			}
			now = h.began.Add(c.took)
			p = p.after(h, c.held == 0, now)
		}
		if p.rest(now) != c.rest || p.up != c.up {
			t.Errorf("%s: a rest of %v and a budget of %d, want %v and %d", name, p.rest(now), p.up, c.rest, c.up)
		}
	}
}

func TestOnlySlowRebasesRest(t *testing.T) {
	p, now := pace{}, time.Now()
	for i, c := range []struct {
		rebase bool
		held   time.Duration
		want   bool
	}{{false, time.Second, false}, {true, time.Second, true}, {false, 0, true}, {true, 0, false}} {
		p = p.after(&Hold{Locked: 1, Done: 1 + c.held.Microseconds(), rebase: c.rebase}, false, now)
		if p.slowRebase != c.want {
			t.Errorf("after hold %d: %v", i, p.slowRebase)
		}
	}
}
