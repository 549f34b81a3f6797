package sqllog

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"
)

const fakeInstancesSQL = "instances"

// usedHosts adds the number of instances that report to each host.
type usedHosts struct {
	fakeHosts
	instances map[string]int
}

func (u usedHosts) Probe(ctx context.Context, host string) (*Probe, error) {
	p, err := u.fakeHosts.Probe(ctx, host)
	if err == nil {
		p.Querier = usedHost{p.Querier, u.instances[host]}
	}
	return p, err
}

type usedHost struct {
	Querier
	instances int
}

func (h usedHost) QueryRow(ctx context.Context, sql string, args ...any) Row {
	if sql == fakeInstancesSQL {
		return scanFunc(func(dest []any) { *dest[0].(*int) = h.instances })
	}
	return h.Querier.QueryRow(ctx, sql, args...)
}

func TestHostInUse(t *testing.T) {
	const refused = "it is unclear which one instances are using (b has more recent reports from them, but may have inherited those)"
	for name, tt := range map[string]struct {
		a, b          fakeHost
		onA           int // b has one more
		seen, current string
		replicas      bool
		want          string
	}{
		"equal data":               {a: fakeHost{log: "x"}, b: fakeHost{log: "x"}, want: refused},
		"report of a dead one":     {a: fakeHost{log: "x"}, b: fakeHost{log: "x"}, onA: 1, want: refused},
		"old primary is ahead":     {a: fakeHost{log: "xy"}, b: fakeHost{log: "x"}, want: refused},
		"running, old is ahead":    {a: fakeHost{log: "xy"}, b: fakeHost{log: "x"}, seen: "x", current: "b", want: refused},
		"running on the other":     {a: fakeHost{log: "x"}, b: fakeHost{log: "x"}, seen: "x", current: "a", want: "a"},
		"host in use is ahead":     {a: fakeHost{log: "x"}, b: fakeHost{log: "xy"}, want: "b"},
		"instances have moved on":  {a: fakeHost{log: "x", guard: 1}, b: fakeHost{log: "x"}, want: "a"},
		"nodes of one cluster":     {a: fakeHost{log: "x", peers: 2}, b: fakeHost{log: "x", peers: 2}, want: "a"},
		"command that only reads":  {a: fakeHost{log: "x"}, b: fakeHost{log: "x"}, replicas: true, want: "a"},
		"old primary was shut off": {a: fakeHost{err: errRefused}, b: fakeHost{log: "x"}, want: "b"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				hosts := fakeHosts{"a": &tt.a, "b": &tt.b}
				s := hosts.selector(tt.seen, tt.current)
				s.Prober = usedHosts{hosts, map[string]int{"a": tt.onA, "b": tt.onA + 1}}
				s.Replicas, s.instancesSQL = tt.replicas, fakeInstancesSQL
				if got := hosts.pick(t.Context(), s); got != tt.want && (len(tt.want) == 1 || !strings.Contains(got, tt.want)) {
					t.Errorf("got %q, want %q", got, tt.want)
				}
			})
		})
	}
}

// TestSeparateHosts: equal data does not hide a second primary, and a cluster gets no warning.
func TestSeparateHosts(t *testing.T) {
	for _, tt := range []struct {
		onA, onB int
		want     string
	}{{1, 0, "using a"}, {0, 1, "using b"}, {1, 1, ""}, {0, 0, ""}} {
		synctest.Test(t, func(t *testing.T) {
			hosts := fakeHosts{"a": {log: "x"}, "b": {log: "x"}}
			s := hosts.selector("x", "a")
			logger, _ := test.NewNullLogger()
			s.Prober, s.instancesSQL, s.logger = usedHosts{hosts, map[string]int{"a": tt.onA, "b": tt.onB}}, fakeInstancesSQL, logrus.NewEntry(logger)
			hosts.pick(t.Context(), s)
			if got := strings.Join(s.latest().stale, "\n"); !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
				t.Errorf("%+v: got %q", tt, got)
			}
		})
	}
}
