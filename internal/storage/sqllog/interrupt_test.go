package sqllog_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"
	logrustest "github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestInterruptedCommit: an import that is interrupted during its commit says why it continues.
func TestInterruptedCommit(t *testing.T) {
	d := sharedServer(t, "postgres").fresh()
	testaid.Must(t, d.load(t, d.url(d.name), sharedtest.Quiet()).Close())
	d.exec(t, "CREATE TABLE NAME.gate ()",
		"CREATE FUNCTION NAME.pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN LOCK NAME.gate; RETURN NULL; END'",
		"CREATE CONSTRAINT TRIGGER pass AFTER UPDATE ON NAME.head INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION NAME.pass()")
	gate, err := d.admin.Begin()
	testaid.Must(t, err)
	defer func() { _ = gate.Rollback() }()
	_, err = gate.Exec(d.expand("LOCK NAME.gate"))
	testaid.Must(t, err)

	logger, logged := logrustest.NewNullLogger()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	im, err := postgres.NewImporter(ctx, postgres.ImportOptions{URL: d.url(d.name), Replace: true, Logger: logrus.NewEntry(logger)})
	testaid.Must(t, err)
	done := make(chan error, 1)
	go func() { done <- im.Finish(ctx, eventlog.Head{}) }()
	retryUntil(t, func() error {
		return d.admin.QueryRow(d.expand("SELECT 1 FROM pg_locks WHERE relation = 'NAME.gate'::regclass AND NOT granted")).Scan(new(int))
	})
	interrupt()
	retryUntil(t, func() error {
		if e := logged.LastEntry(); e == nil || !strings.HasPrefix(e.Message, "the commit was sent and cannot be canceled") {
			return errors.New("the interrupt is not acknowledged")
		}
		return nil
	})
	testaid.Must(t, gate.Rollback())
	testaid.Must(t, <-done)
}
