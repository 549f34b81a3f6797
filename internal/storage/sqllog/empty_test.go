package sqllog

import (
	"context"
	"database/sql"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/sirupsen/logrus"
	logrustest "github.com/sirupsen/logrus/hooks/test"
)

// emptyHost has no data.
type emptyHost struct{ Querier }

func (h emptyHost) QueryRow(context.Context, string, ...any) Row { return h }
func (emptyHost) Scan(...any) error                              { return sql.ErrNoRows }

// onlyA is a Prober for which every host but "a" is down.
type onlyA struct{ Querier }

func (p onlyA) Probe(_ context.Context, host string) (*Probe, error) {
	if host != "a" {
		return nil, errRefused
	}
	return &Probe{Querier: p.Querier, Close: func() {}}, nil
}

// TestEmptyHost: a start without data warns, once, of a host that is down and may have it.
func TestEmptyHost(t *testing.T) {
	for want, a := range []Querier{&fakeHost{log: "x"}, emptyHost{}} {
		synctest.Test(t, func(t *testing.T) {
			logger, hook := logrustest.NewNullLogger()
			s := &Selector{Prober: onlyA{a}, Errors: fakeErrors{}, Timeout: testTimeout, logger: logrus.NewEntry(logger)}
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
		s := &Selector{Prober: onlyA{&fakeHost{log: "x"}}, Errors: fakeErrors{}, Timeout: testTimeout, Replicas: true, logger: logrus.NewEntry(logger)}
		if host, err := s.Select(t.Context(), []string{"a", "b"}); host != "a" {
			t.Fatalf("got %q, %v", host, err)
		}
		if last := hook.LastEntry(); last == nil || !strings.HasSuffix(last.Message, "lacks the newest writes if b is the primary") {
			t.Errorf("the last warning is %v", last)
		}
		if got := s.latest().stale; len(got) != 1 {
			t.Errorf("a check would report the warnings %q", got)
		}
	})
}
