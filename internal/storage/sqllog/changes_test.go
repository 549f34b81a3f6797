package sqllog_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestRowsHiddenLater: rows that become hidden from a running log are neither lost nor damaged.
func TestRowsHiddenLater(t *testing.T) {
	t.Parallel()
	for _, table := range []string{"head", "kept", "log"} {
		t.Run(table, func(t *testing.T) {
			d := sharedServer(t, "postgres").fresh()
			d.exec(t, d.createUser, d.grantAll)
			log, warnings := openWatched(t, d, d.as("NAME:first"))
			var head eventlog.Head
			sharedtest.AppendPut(t, log, &head, "a")
			d.exec(t, "ALTER TABLE NAME."+table+" ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY")
			check := func(err error) {
				t.Helper()
				if !errors.Is(err, postgres.ErrUnavailable) || !strings.Contains(err.Error(), "row-level security applies to the table "+table) {
					t.Fatal(err)
				}
			}
			if table == "log" {
				_, err := log.Values(t.Context(), []int64{1}, nil)
				check(err)
			}
			retryUntil(t, func() error {
				d.disconnect(t)
				_, err := log.Head(t.Context())
				if err == nil || len(warnings("row-level security applies to the table "+table)) == 0 {
					return errors.New("no failure or no warning")
				}
				check(err)
				return nil
			})
			d.exec(t, "ALTER TABLE NAME."+table+" DISABLE ROW LEVEL SECURITY")
			sharedtest.AppendPut(t, log, &head, "b")
		})
	}
}

// TestLateGrant: a log recovers once its user gets a missing privilege.
func TestLateGrant(t *testing.T) {
	d := sharedServer(t, "mysql").fresh()
	d.exec(t, d.createUser, d.grantAll)
	log := d.load(t, d.as("NAME:first"), sharedtest.Quiet())
	d.exec(t, "REVOKE UPDATE ON NAME.* FROM NAME")
	d.disconnect(t)
	b := sharedtest.Put(eventlog.Head{}, "a")
	retryUntil(t, func() error {
		if err := log.Append(t.Context(), &b); err == nil || !strings.Contains(err.Error(), "UPDATE command denied") {
			return errors.Join(errors.New("not denied"), err)
		}
		return nil
	})
	d.exec(t, d.grantAll)
	for range 20 { // more than the pool has connections
		if log.Append(t.Context(), &b) == nil {
			return
		}
	}
	t.Error("the privilege has no effect")
}

// TestForeignVersion: another program's table with the name version is not changed.
func TestForeignVersion(t *testing.T) {
	d := sharedServer(t, "postgres").fresh()
	d.exec(t, "CREATE SCHEMA NAME; CREATE TABLE NAME.version AS SELECT 1 AS id, 2 AS version")
	log, err := d.open(d.url(d.name), sharedtest.Quiet())
	if err == nil {
		_ = log.Close()
	}
	var version int
	testaid.Must(t, d.admin.QueryRow(d.expand("SELECT version FROM NAME.version")).Scan(&version))
	if version != 2 || err == nil || !strings.Contains(err.Error(), "use another schema") {
		t.Errorf("version %d, %v", version, err)
	}
}

// TestForeignVersionAdvice: another program's table is not taken for a partial dump or a newer schema.
func TestForeignVersionAdvice(t *testing.T) {
	for _, rows := range []string{"3 AS version", "1 AS id, 42 AS version", "1 AS id, 1 AS version LIMIT 0"} {
		d := sharedServer(t, "postgres").fresh()
		d.exec(t, "CREATE SCHEMA NAME; CREATE TABLE NAME.version AS SELECT "+rows)
		log, err := d.open(d.url(d.name), sharedtest.Quiet())
		if err == nil {
			_ = log.Close()
		}
		if err == nil || !strings.Contains(err.Error(), "use another schema") {
			t.Errorf("%s: %v", rows, err)
		}
	}
}

// TestForeignRows: another program's tables with the names status and history keep their rows.
func TestForeignRows(t *testing.T) {
	d := sharedServer(t, "postgres").fresh()
	d.exec(t, "CREATE SCHEMA NAME", "CREATE TABLE NAME.status AS SELECT now() - interval '1 day' AS at",
		"CREATE TABLE NAME.history AS SELECT 'trip' AS name, 'Berlin' AS origin, 'x' AS data")
	at := d.url(d.name)
	log, err := postgres.Open(t.Context(), postgres.Options{URL: at, Logger: sharedtest.Quiet()})
	testaid.Must(t, err)
	defer log.Close()
	sharedtest.Load(t, log)
	if log.Roster().Publish(t.Context(), []byte("{}")) == nil || postgres.Place(at).History().Put(t.Context(), "a", []byte("b")) == nil {
		t.Error("a write into another program's table succeeded")
	}
	var rows int
	testaid.Must(t, d.admin.QueryRow(d.expand("SELECT count(*) FROM NAME.status, NAME.history WHERE origin = 'Berlin'")).Scan(&rows))
	if rows != 1 {
		t.Error("another program's rows were deleted")
	}
}
