package postgres_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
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

// TestAwaitFailsWriteJob: without its standby, a database still takes provisional batches. That must not pass for health.
func TestAwaitFailsWriteJob(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := newReplicated(t)
	pipe := s.open("await", 2*time.Second).Pipeline()
	s.standby(false)
	monitor := jobs.NewMonitor(sharedtest.Quiet())
	monitor.SetGrace(0)
	ctx, first := monitor.Context(t.Context()), putAt(1, "a")
	testaid.Must(t, pipe.Send(ctx, first))
	if err := pipe.Await(ctx, first); err == nil || !strings.Contains(err.Error(), "synchronous standby") {
		t.Fatalf("Await: %v", err)
	}
	testaid.Must(t, pipe.Send(ctx, putAt(2, "b")))
	if monitor.Check(false) == nil {
		t.Error("the health check passes")
	}
	s.standby(true)
	testaid.Eventually(t, "the batch is durable", func() bool { return pipe.Await(ctx, first) == nil })
	testaid.Must(t, monitor.Check(false))
}
