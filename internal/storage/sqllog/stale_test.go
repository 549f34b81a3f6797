package sqllog

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
)

func TestStaleWarning(t *testing.T) {
	host := func(name string, peers int, epoch int64) *hostState {
		return &hostState{host: name, Probe: &Probe{Peers: peers}, head: sharedlog.Counters{Epoch: epoch}}
	}
	for h, stop := range map[*hostState]bool{host("old", 0, 1): true, host("alone", 1, 1): true, host("member", 2, 1): false, host("empty", 0, 0): false} {
		if got := staleWarning(h, host("best", 2, 1)); strings.Contains(got, "stop ") != stop || strings.Contains(got, "revision 0") {
			t.Error(got)
		}
	}
	standby := host("standby", 0, 1)
	standby.Unwritable = errNotPromoted
	if got := staleWarning(host("primary", 0, 1), standby); strings.Contains(got, "stop ") {
		t.Error(got)
	}
}

// TestStaleAdvice: a host that lacks writes may still be the real primary, so no advice singles it out.
func TestStaleAdvice(t *testing.T) {
	const want = "except the real primary"
	for _, other := range []string{"x", "xz", "xzzz"} {
		synctest.Test(t, func(t *testing.T) {
			hosts := fakeHosts{"a": {log: "xyy"}, "b": {log: other}}
			s := hosts.selector("xyy", "a")
			logger, hook := test.NewNullLogger()
			s.logger = logrus.NewEntry(logger)
			hosts.pick(t.Context(), s)
			if got := hook.LastEntry(); got == nil || !strings.HasSuffix(got.Message, want) {
				t.Errorf("%s: got %v, want %q", other, got, want)
			}
		})
	}
}

// TestStartRefusal: a running server and a reader find out that a starting server would fail.
func TestStartRefusal(t *testing.T) {
	for name, tt := range map[string]struct {
		a, b fakeHost
		want string
	}{
		"standby lags":         {a: fakeHost{log: "x", readOnly: true}, b: fakeHost{log: "xz"}},
		"standby is down":      {a: fakeHost{err: errRefused}, b: fakeHost{log: "xz"}},
		"standby is ahead":     {a: fakeHost{log: "xzy", readOnly: true}, b: fakeHost{log: "xz"}, want: "cannot write to"},
		"standby has diverged": {a: fakeHost{log: "xyy", readOnly: true}, b: fakeHost{log: "xz"}, want: "each has writes that the other lacks"},
	} {
		for _, reader := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				hosts := fakeHosts{"a": &tt.a, "b": &tt.b}
				s := hosts.selector("xz", "b")
				if reader {
					s = hosts.selector("", "")
					s.Replicas = true
				}
				hosts.pick(t.Context(), s)
				l := &Log{Life: sharedlog.NewLife(nil), Config: Config{Hosts: s}}
				got := strings.Join(l.Roster(RosterSQL{}).CheckHosts(t.Context()).Problems, "\n")
				if !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
					t.Errorf("%s, reader %t: got %q, want %q", name, reader, got, tt.want)
				}
			})
		}
	}
}
