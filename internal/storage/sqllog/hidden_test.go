package sqllog_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"
	logrustest "github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestNoLessorRow: an instance that can never become the lessor is not ready, and logs a fix that works.
func TestNoLessorRow(t *testing.T) {
	const hide, hidden = "ALTER TABLE NAME.lessor ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY", "row-level security applies to the table lessor"
	for _, c := range []struct{ name, kind, change, want string }{
		{"deleted", "postgres", "DELETE FROM NAME.lessor", "the lessor's row is missing"},
		{"deleted", "mysql", "DELETE FROM NAME.keelson_lessor", "the lessor's row is missing"},
		{"hidden", "postgres", hide, hidden},
		{"read-only", "postgres", hide + "; CREATE POLICY p ON NAME.lessor FOR SELECT USING (true)", hidden},
	} {
		t.Run(c.kind+"/"+c.name, func(t *testing.T) {
			d := sharedServer(t, c.kind).fresh()
			d.exec(t, d.createUser, d.grantAll)
			log := d.load(t, d.as("NAME:first"), sharedtest.Quiet()).(driver.Log)
			d.exec(t, c.change)
			logger, logged := logrustest.NewNullLogger()
			monitor := jobs.NewMonitor(logrus.NewEntry(logger))
			monitor.SetGrace(0)
			// lead runs Lead until done succeeds.
			lead := func(done func() error) {
				ctx, cancel := context.WithCancel(monitor.Context(t.Context()))
				ended := make(chan error, 1)
				go func() { ended <- log.Lead(ctx, func(ctx context.Context) error { <-ctx.Done(); return nil }) }()
				defer func() { cancel(); testaid.Must(t, <-ended) }()
				retryUntil(t, done)
			}
			var cause string
			lead(func() error {
				if e := logged.LastEntry(); e != nil {
					cause = fmt.Sprint(e.Data["error"])
				}
				if monitor.Check(true) == nil || !strings.Contains(cause, c.want) {
					return fmt.Errorf("readiness: %v, logged: %q", monitor.Check(true), cause) //nolint:errorlint // may be nil
				}
				return nil
			})
			_, fix, ok := strings.Cut(cause, ": run ")
			if !ok {
				fix = "ALTER TABLE NAME.lessor DISABLE ROW LEVEL SECURITY"
			}
			d.exec(t, fix)
			lead(func() error { return monitor.Check(true) })
		})
	}
}

// TestHiddenRowsAreNoDamage: no read takes hidden rows for damaged or compacted ones, and a policy
// that shows all rows is harmless.
func TestHiddenRowsAreNoDamage(t *testing.T) {
	for _, table := range []string{"head", "kept", "log"} {
		t.Run(table, func(t *testing.T) {
			d, ctx := sharedServer(t, "postgres").fresh(), t.Context()
			d.exec(t, d.createUser, d.grantAll)
			log := d.load(t, d.as("NAME:first"), sharedtest.Quiet())
			sharedtest.AppendPut(t, log, &eventlog.Head{}, "a")
			reads := map[string]func() error{
				"Scan": func() error {
					scan, err := log.Scan(ctx, func(eventlog.Position) (int64, error) { return 1, nil })
					if err != nil {
						return err
					}
					return scan.Close()
				},
				"Tail":    func() error { _, err := log.Tail(ctx, 0, 1); return err },
				"Records": func() error { _, _, err := log.Records(ctx, []int64{1, 2}); return err },
			}
			d.exec(t, "ALTER TABLE NAME."+table+" ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY")
			for name, read := range reads {
				if err := read(); !errors.Is(err, postgres.ErrUnavailable) || !strings.Contains(err.Error(), "row-level security applies to the table "+table) {
					t.Errorf("%s: %v", name, err)
				}
			}
			d.exec(t, "CREATE POLICY p ON NAME."+table+" USING (true)")
			for name, read := range reads {
				if err := read(); err != nil {
					t.Errorf("%s with all rows visible: %v", name, err)
				}
			}
			if _, err := log.Values(ctx, []int64{2}, nil); errors.Is(err, postgres.ErrUnavailable) {
				t.Errorf("a record that does not exist: %v", err)
			}
		})
	}
}
