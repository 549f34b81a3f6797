package postgres_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog/sharedtest"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

// TestLookupFailsWriteJob: the store appends nothing while it looks up a commit that waits
// for a standby, so the lookup must fail the health check, and its error must name the standby.
func TestLookupFailsWriteJob(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	url(t, t.Name()) // skips without a server
	s := newReplicated(t)
	s.standby(true)
	log := s.open(schema(t.Name()), 2*time.Second)
	s.standby(false)
	b := sharedtest.Put(eventlog.Head{}, "a")
	testaid.Eventually(t, "a commit is in doubt", func() bool { return errors.Is(log.Append(t.Context(), &b), eventlog.ErrUnknown) })
	monitor := jobs.NewMonitor(sharedtest.Quiet())
	monitor.SetGrace(0)
	testaid.Eventually(t, "the health check fails", func() bool {
		_, err := log.Tail(monitor.Context(t.Context()), 0, 1)
		return err != nil && monitor.Check(false) != nil
	})
	testaid.Eventually(t, "the error names the standby", func() bool {
		_, err := log.Tail(t.Context(), 0, 1)
		return errors.Is(err, postgres.ErrUnavailable) && strings.Count(err.Error(), "synchronous standby, check that it is running") == 1
	})
}
