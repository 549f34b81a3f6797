package hostselect

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/sirupsen/logrus"
	logrustest "github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

// TestDoubtfulHost: a choice that may miss the newest writes is logged, once, and the message
// says whether keelson continues.
func TestDoubtfulHost(t *testing.T) {
	const doubt = "cannot tell whether database host b has newer data than a (revision 0) "
	for name, tt := range map[string]struct {
		a, b fakeHost
		used bool
		want []string
	}{
		"primary is up": {a: fakeHost{log: "x"}, b: fakeHost{log: "x", readOnly: true}, used: true},
		"primary is down": {a: fakeHost{log: "x", readOnly: true}, b: fakeHost{err: errRefused}, used: true, want: []string{
			"reading from database host a (revision 0), which is not the primary and may lack the newest writes"}},
		"login refused": {a: fakeHost{log: "x"}, b: fakeHost{err: errLogin}, used: true, want: []string{
			doubt + "(access denied): keelson does not wait for b: if it is the primary, stop keelson until you have corrected that error"}},
		"busy": {a: fakeHost{log: "x"}, b: fakeHost{err: errBusy}, want: []string{
			doubt + "(too many connections): correct that error, or stop the host or remove it from the URL to give up any newer writes"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				logger, hook := logrustest.NewNullLogger()
				hosts := fakeHosts{"a": &tt.a, "b": &tt.b}
				s := hosts.selector("", "")
				s.Replicas, s.Logger = true, logrus.NewEntry(logger)
				for range 2 {
					if got := hosts.pick(t.Context(), s); (got == "a") != tt.used {
						t.Fatalf("got %q", got)
					}
				}
				var got []string
				for _, e := range hook.AllEntries() {
					got = append(got, e.Message)
				}
				if !slices.Equal(got, tt.want) {
					t.Errorf("logged %q, want %q", got, tt.want)
				}
			})
		})
	}
}

// TestUnreadHost: a server that starts without having read a host warns until it can read it.
func TestUnreadHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hosts := fakeHosts{"a": &fakeHost{log: "x"}, "b": &fakeHost{err: errLogin}}
		s := hosts.selector("", "")
		for _, want := range []int{1, 1, 0} {
			if want == 0 {
				hosts["b"] = &fakeHost{log: "x", readOnly: true}
			}
			if got := hosts.pick(t.Context(), s); got != "a" || len(s.Latest().Unread()) != want {
				t.Fatalf("got %q with the warnings %q, want a with %d", got, s.Latest().Unread(), want)
			}
		}
	})
}

// TestEmptyHost: a start without data warns, once, of a host that is down and may have it.
func TestEmptyHost(t *testing.T) {
	for want, a := range []*fakeHost{{log: "x"}, {empty: true}} {
		synctest.Test(t, func(t *testing.T) {
			logger, hook := logrustest.NewNullLogger()
			s := fakeHosts{"a": a, "b": {err: errRefused}}.selector("", "")
			s.Logger = logrus.NewEntry(logger)
			for range 2 {
				if host, err := s.Select(t.Context(), []string{"a", "b"}); host != "a" {
					t.Fatalf("got %q, %v", host, err)
				}
			}
			if got := len(hook.AllEntries()); got != want {
				t.Errorf("%d warnings, want %d", got, want)
			}
		})
	}
}

// TestReaderBesideSilentHost: a backup of an old primary must not pass for current in silence.
func TestReaderBesideSilentHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logger, hook := logrustest.NewNullLogger()
		s := fakeHosts{"a": {log: "x"}, "b": {err: errRefused}}.selector("", "")
		s.Replicas, s.Logger = true, logrus.NewEntry(logger)
		if host, err := s.Select(t.Context(), []string{"a", "b"}); host != "a" {
			t.Fatalf("got %q, %v", host, err)
		}
		if last := hook.LastEntry(); last == nil || !strings.HasSuffix(last.Message, "lacks the newest writes if b is the primary") {
			t.Errorf("the last warning is %v", last)
		}
		if got := s.Latest().Stale; len(got) != 1 {
			t.Errorf("a check would report the warnings %q", got)
		}
	})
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
			hosts["a"].instances, hosts["b"].instances = tt.onA, tt.onB
			hosts.pick(t.Context(), s)
			if got := strings.Join(s.Latest().Stale, "\n"); !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
				t.Errorf("%+v: got %q", tt, got)
			}
		})
	}
}

func TestStaleWarning(t *testing.T) {
	at := func(name string, peers int, epoch int64) *host {
		return &host{name: name, Probe: &Probe{Peers: peers}, head: logstate.Counters{Epoch: epoch}}
	}
	for h, stop := range map[*host]bool{at("old", 0, 1): true, at("alone", 1, 1): true, at("member", 2, 1): false, at("empty", 0, 0): false} {
		if got := staleWarning(h, at("best", 2, 1)); strings.Contains(got, "stop ") != stop || strings.Contains(got, "revision 0") {
			t.Error(got)
		}
	}
	standby := at("standby", 0, 1)
	standby.state = readOnly
	if got := staleWarning(at("primary", 0, 1), standby); strings.Contains(got, "stop ") {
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
			logger, hook := logrustest.NewNullLogger()
			s.Logger = logrus.NewEntry(logger)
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
				got := strings.Join(s.Check(t.Context()).Problems, "\n")
				if !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
					t.Errorf("%s, reader %t: got %q, want %q", name, reader, got, tt.want)
				}
			})
		}
	}
}
