package sqllog

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog/sharedtest"
)

const distant = 3 * slowWait

type idlePool struct{ Pool }

func (idlePool) Reset() {}
func (idlePool) Close() {}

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

// serving returns a log that uses host a and has seen "xy" there. It has just made a connection.
func serving(t *testing.T, b fakeHost) (*Log, *countingProber) {
	hosts := &countingProber{fakeHosts: fakeHosts{"a": {log: "xy"}, "b": &b}}
	s := hosts.selector("xy", "a")
	known := s.known
	l := &Log{Life: sharedlog.NewLife(nil), Config: Config{Hosts: s, Pool: idlePool{}, Logger: sharedtest.Quiet()}}
	l.attach(s)
	s.known, s.Prober = known, hosts
	t.Cleanup(func() {
		if _ = l.Close(); hosts.open.Load() != 0 {
			t.Errorf("%d connections are left", hosts.open.Load())
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), 2*slowWait)
	defer cancel()
	if got := hosts.pick(ctx, s); got != "a" {
		t.Fatalf("got %q, want a without waiting for b", got)
	}
	return l, hosts
}

func checkWithin(t *testing.T, l *Log, timeout time.Duration) driver.HostCheck {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	return l.Roster(RosterSQL{}).CheckHosts(ctx)
}

// TestDistantHost: the log switches to a slow host with newer data, and stays there.
func TestDistantHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, hosts := serving(t, fakeHost{log: "xyz", delay: distant})
		time.Sleep(time.Hour)
		if got := l.Hosts.Current(); got != "b" {
			t.Fatalf("using %s, want b", got)
		}
		if n := hosts.probes.Load(); n != 3 {
			t.Errorf("%d probes, want 3", n)
		}
		if got := hosts.pick(t.Context(), l.Hosts); got != "b" {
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
		"diverged": {b: fakeHost{log: "xzz", readOnly: true, delay: distant}, problem: cannotStart},
		"refuses":  {b: fakeHost{err: errLogin, delay: distant}, warning: "b was not compared with a (access denied)"},
		"silent":   {b: fakeHost{delay: time.Hour}, warning: "b was not compared with a (no answer in time)"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				has := func(all []string, want string) bool {
					return strings.Contains(strings.Join(all, " "), want) && (len(all) == 0) == (want == "")
				}
				l, _ := serving(t, tt.b)
				want := func(timeout time.Duration) {
					t.Helper()
					if got := checkWithin(t, l, timeout); got.Unfinished || !has(got.Problems, tt.problem) || !has(got.Warnings, tt.warning) {
						t.Errorf("within %v: %+v", timeout, got)
					}
				}
				if got := checkWithin(t, l, slowWait/2); !got.Unfinished {
					t.Errorf("before b has answered: %+v", got)
				}
				time.Sleep(testTimeout)
				want(slowWait / 2)
				time.Sleep(time.Hour)
				want(2 * testTimeout)
				time.Sleep(time.Hour)
				if got := checkWithin(t, l, slowWait/2); !got.Unfinished && len(got.Warnings) == 0 {
					t.Errorf("an hour after the last comparison: %+v", got)
				}
			})
		})
	}
}
