package sqllog_test

import (
	"testing"

	"github.com/keelson-io/keelson/internal/jobs"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog/sharedtest"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

// TestRefusedWritesAreReported: a database that answers reads but refuses writes fails the
// health check, though not readiness, until a write succeeds.
func TestRefusedWritesAreReported(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		log, _ := openWatched(t, d, d.url(d.name))
		monitor := jobs.NewMonitor(sharedtest.Quiet())
		monitor.SetGrace(0)
		ctx, table := monitor.Context(t.Context()), pick(d, "NAME.log", "NAME.keelson_log")
		d.exec(t, "ALTER TABLE "+table+" ADD CONSTRAINT refuse CHECK (seq < 1)")
		b := sharedtest.Put(eventlog.Head{}, "a")
		testaid.Eventually(t, "the health check fails", func() bool { return log.Append(ctx, &b) != nil && monitor.Check(false) != nil })
		must(t, monitor.Check(true))
		d.exec(t, "ALTER TABLE "+table+" DROP CONSTRAINT refuse")
		must(t, log.Append(ctx, &b))
		must(t, monitor.Check(false))
	})
}
