package sqllog_test

import (
	"context"
	"sync"
	"testing"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/lease"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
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
		testaid.Must(t, monitor.Check(true))
		d.exec(t, "ALTER TABLE "+table+" DROP CONSTRAINT refuse")
		testaid.Must(t, log.Append(ctx, &b))
		testaid.Must(t, monitor.Check(false))
	})
}

// TestRefusedExpiryIsReported: on an idle store, expiring a lease is the only write.
func TestRefusedExpiryIsReported(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		log, _ := openWatched(t, d, d.url(d.name))
		monitor := jobs.NewMonitor(sharedtest.Quiet())
		if _, err := log.(lease.Notes).ExpireLeases(monitor.Context(t.Context()), []int64{1}); err == nil {
			t.Fatal("an instance that is not the lessor expired a lease")
		}
		testaid.Must(t, monitor.Recent(jobs.Write)) // the database has not failed
		d.exec(t, "ALTER TABLE "+pick(d, "NAME.renewal", "NAME.keelson_renewal")+" ADD CONSTRAINT refuse CHECK (lease < 1)")
		ctx, cancel := context.WithCancel(t.Context())
		var lessor sync.WaitGroup
		defer lessor.Wait()
		defer cancel()
		lessor.Go(func() { _ = log.(driver.Log).Lead(ctx, func(ctx context.Context) error { <-ctx.Done(); return nil }) })
		testaid.Eventually(t, "the write counts as failed", func() bool {
			_, err := log.(lease.Notes).ExpireLeases(monitor.Context(t.Context()), []int64{1})
			return err != nil && monitor.Recent(jobs.Write) != nil
		})
	})
}
