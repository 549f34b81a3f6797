package sqllog

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/sirupsen/logrus"
	logrustest "github.com/sirupsen/logrus/hooks/test"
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
				s.Replicas, s.logger = true, logrus.NewEntry(logger)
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
			if got := hosts.pick(t.Context(), s); got != "a" || len(s.unreadWarnings()) != want {
				t.Fatalf("got %q with the warnings %q, want a with %d", got, s.unreadWarnings(), want)
			}
		}
	})
}
