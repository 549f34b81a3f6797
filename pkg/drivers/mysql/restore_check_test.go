package mysql_test

import (
	"database/sql"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
)

// TestDryRunChecksSettings: a dry run refuses the server settings that an import refuses.
func TestDryRunChecksSettings(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := mytest.ForTest(t)
	admin, err := sql.Open("mysql", s.DSN(""))
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	target, err := mysql.Place(s.URL("d")).Target(&driver.Config{Logger: sharedtest.Quiet()}, true)
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		sql  string
		want error
	}{
		{"DO 0", nil}, // the import creates the database
		{"CREATE DATABASE d", nil},
		{"SET GLOBAL innodb_flush_log_at_trx_commit = 2", mysql.ErrNotDurable},
		{"SET GLOBAL innodb_flush_log_at_trx_commit = 1, read_only = ON", mysql.ErrUnavailable},
		{"SET GLOBAL read_only = OFF", nil},
	} {
		if _, err := admin.Exec(step.sql); err != nil {
			t.Fatal(err)
		}
		if err := target.Check(t.Context()); !errors.Is(err, step.want) {
			t.Errorf("after %s: got %v, want %v", step.sql, err, step.want)
		}
	}
}

// TestOpenWarnsOfIncompleteDump: a dump that ends after keelson_log lacks keelson_version.
func TestOpenWarnsOfIncompleteDump(t *testing.T) {
	at, d := url(t, t.Name()), database(t.Name())
	warns := func() bool {
		logger, hook := test.NewNullLogger()
		log, err := mysql.Open(t.Context(), mysql.Options{URL: at, Logger: logrus.NewEntry(logger)})
		if err != nil {
			t.Fatal(err)
		}
		if err := log.Close(); err != nil {
			t.Fatal(err)
		}
		return slices.ContainsFunc(hook.AllEntries(), func(e *logrus.Entry) bool { return strings.HasSuffix(e.Message, "load the whole dump") })
	}
	if warns() {
		t.Error("the first start warns")
	}
	execSQL(t, "INSERT INTO "+d+".keelson_log (seq, position, revision, header, bytes) VALUES (1, 1, 2, '', 0)")
	execSQL(t, "DROP TABLE "+d+".keelson_version")
	if !warns() {
		t.Error("no warning")
	}
}
