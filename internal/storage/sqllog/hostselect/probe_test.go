package hostselect

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/storage/driver"
)

const distant = 3 * slowWait

// openLog runs background work until the test ends.
type openLog struct {
	Log
	t    *testing.T
	work sync.WaitGroup
}

func (l *openLog) Background(fn func(context.Context)) bool {
	l.work.Go(func() { fn(l.t.Context()) })
	return true
}

// countingProber counts the probes, and the connections that are open.
type countingProber struct {
	fakeHosts
	probes, open atomic.Int64
}

func (c *countingProber) Probe(ctx context.Context, host string) (*Probe, error) {
	c.probes.Add(1)
	p, err := c.fakeHosts.Probe(ctx, host)
	if err == nil {
		c.open.Add(1)
		p.Close = func() { c.open.Add(-1) }
	}
	return p, err
}

// serving returns a Selector whose log uses host a and has seen "xy" there. It has just made a connection.
func serving(t *testing.T, b fakeHost) (*Selector, *countingProber) {
	hosts := &countingProber{fakeHosts: fakeHosts{"a": {log: "xy"}, "b": &b}}
	s := hosts.selector("xy", "a")
	log := &openLog{Log: s.Log, t: t}
	s.Log, s.Prober = log, hosts
	t.Cleanup(func() {
		if log.work.Wait(); hosts.open.Load() != 0 {
			t.Errorf("%d connections are left", hosts.open.Load())
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), 2*slowWait)
	defer cancel()
	if got := hosts.pick(ctx, s); got != "a" {
		t.Fatalf("got %q, want a without waiting for b", got)
	}
	return s, hosts
}

func checkWithin(t *testing.T, s *Selector, timeout time.Duration) driver.HostCheck {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	return s.Check(ctx)
}

// TestDistantHost: the log switches to a slow host with newer data, and stays there.
func TestDistantHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, hosts := serving(t, fakeHost{log: "xyz", delay: distant})
		time.Sleep(time.Hour)
		if got := s.Latest().Host; got != "b" {
			t.Fatalf("using %s, want b", got)
		}
		if n := hosts.probes.Load(); n != 3 {
			t.Errorf("%d probes, want 3", n)
		}
		if got := hosts.pick(t.Context(), s); got != "b" {
			t.Errorf("the next connection uses %s", got)
		}
	})
}

// TestCheckOfSlowHost: a check never passes over a host. It has a result if it is repeated, or given more time.
func TestCheckOfSlowHost(t *testing.T) {
	for name, tt := range map[string]struct {
		b                fakeHost
		problem, warning string
	}{
		"healthy":  {b: fakeHost{log: "xy", readOnly: true, delay: distant}},
		"stale":    {b: fakeHost{log: "x", delay: distant}, problem: "not using database host b"},
		"diverged": {b: fakeHost{log: "xzz", readOnly: true, delay: distant}, problem: CannotStart},
		"refuses":  {b: fakeHost{err: errLogin, delay: distant}, warning: "b was not compared with a (access denied)"},
		"silent":   {b: fakeHost{delay: time.Hour}, warning: "b was not compared with a (no answer in time)"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				has := func(all []string, want string) bool {
					return strings.Contains(strings.Join(all, " "), want) && (len(all) == 0) == (want == "")
				}
				s, _ := serving(t, tt.b)
				want := func(timeout time.Duration) {
					t.Helper()
					if got := checkWithin(t, s, timeout); got.Unfinished || !has(got.Problems, tt.problem) || !has(got.Warnings, tt.warning) {
						t.Errorf("within %v: %+v", timeout, got)
					}
				}
				if got := checkWithin(t, s, slowWait/2); !got.Unfinished {
					t.Errorf("before b has answered: %+v", got)
				}
				time.Sleep(testTimeout)
				want(slowWait / 2)
				time.Sleep(time.Hour)
				want(2 * testTimeout)
				time.Sleep(time.Hour)
				if got := checkWithin(t, s, slowWait/2); !got.Unfinished && len(got.Warnings) == 0 {
					t.Errorf("an hour after the last comparison: %+v", got)
				}
			})
		})
	}
}
