package sqllog_test

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
)

// TestSweepFails: a role that cannot look for dead sessions fails the job, also while the
// attempts come from a blocked write.
func TestSweepFails(t *testing.T) {
	server := sharedServer(t, "postgres")
	d := server.fresh()
	d.exec(t, d.createUser, d.grantAll, "REVOKE SELECT ON pg_stat_activity FROM PUBLIC")
	defer d.exec(t, "GRANT SELECT ON pg_stat_activity TO PUBLIC")
	log, err := d.open(d.as("NAME:first"), sharedtest.Quiet())
	testaid.Must(t, err)
	defer log.Close()
	monitor := jobs.NewMonitor(sharedtest.Quiet())
	monitor.SetGrace(time.Nanosecond) // two failures
	_, err = log.Load(monitor.Context(t.Context()), func(*eventlog.Record) error { return nil })
	testaid.Must(t, err)

	var writer sync.WaitGroup
	defer writer.Wait()
	blocker, err := d.admin.Begin()
	testaid.Must(t, err)
	defer func() { _ = blocker.Rollback() }()
	_, err = blocker.Exec(d.expand("SELECT 1 FROM NAME.head FOR UPDATE"))
	testaid.Must(t, err)
	writer.Go(func() {
		b := sharedtest.Put(eventlog.Head{}, "a")
		_ = log.Append(t.Context(), &b) // it only has to wait
	})
	var failing error
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		if failing = monitor.Check(false); failing != nil && strings.Contains(failing.Error(), string(jobs.DeadSessions)) {
			return
		}
	}
	t.Errorf("failing jobs: %v", failing)
}
