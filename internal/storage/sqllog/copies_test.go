package sqllog_test

import (
	"database/sql"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// withRecord creates the tables, with one record.
func withRecord(t *testing.T, d database, url string) {
	t.Helper()
	log := d.load(t, url, sharedtest.Quiet())
	sharedtest.AppendPut(t, log, &eventlog.Head{}, "a")
	testaid.Must(t, log.Close())
}

// TestMissingIndexes: Check reports each missing index, with the statement that creates it.
func TestMissingIndexes(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		at := d.url(d.name)
		withRecord(t, d, at)
		drops := []string{pick(d, "DROP INDEX NAME.log_position", "ALTER TABLE NAME.keelson_log DROP INDEX keelson_begins")}
		for _, table := range strings.Fields("log kept lessor renewal reader deadline name version history" + pick(d, " head", "")) {
			drops = append(drops, fmt.Sprintf(pick(d, "ALTER TABLE NAME.%[1]s DROP CONSTRAINT %[1]s_pkey", "ALTER TABLE NAME.keelson_%s DROP PRIMARY KEY"), table))
		}
		d.exec(t, drops...)
		for _, want := range []int{len(drops), 0} {
			report, err := pick(d, postgres.Place(at).Check, mysql.Place(at).Check)(t.Context(), nil)
			testaid.Must(t, err)
			if len(report.Findings) != want {
				t.Fatalf("want %d findings: %+v", want, report.Findings)
			}
			for _, f := range report.Findings {
				d.exec(t, strings.TrimPrefix(f.Advice, "run "))
			}
		}
		d.load(t, at, sharedtest.Quiet())
	})
}

// TestMissingVersion: records without a version are not reported as an empty database, and an
// import can still replace them.
func TestMissingVersion(t *testing.T) {
	server := sharedServer(t, "mysql")
	d := server.fresh()
	at := d.url(d.name)
	withRecord(t, d, at)
	d.exec(t, "DROP TABLE NAME.keelson_version")
	if _, err := mysql.Place(at).Check(t.Context(), nil); err == nil || !strings.Contains(err.Error(), "keelson_version is missing") {
		t.Errorf("Check: %v", err)
	}
	d.exec(t, "DELETE FROM NAME.keelson_log WHERE seq > 0")
	if _, err := mysql.Place(at).Check(t.Context(), nil); err == nil || !strings.Contains(err.Error(), "incomplete restore") {
		t.Errorf("with only the head: %v", err)
	}
	target, err := mysql.Place(at).Target(&driver.Config{}, true)
	testaid.Must(t, err)
	testaid.Must(t, target.Check(t.Context()))
}

// TestMissingLog: the first tables of a MySQL dump are not served as an empty store.
func TestMissingLog(t *testing.T) {
	server := sharedServer(t, "mysql")
	d := server.fresh()
	at := d.url(d.name)
	withRecord(t, d, at)
	d.exec(t, "DROP TABLE NAME.keelson_log, NAME.keelson_version")
	if _, err := mysql.Open(t.Context(), mysql.Options{URL: at, Timeout: time.Minute, Logger: sharedtest.Quiet()}); !errors.Is(err, mysql.ErrUnsuited) {
		t.Fatalf("Open: %v", err)
	}
	d.exec(t, "DROP DATABASE NAME")
	withRecord(t, d, at)
}

// TestLogicalSubscriber: a host is not written to until its subscription is disabled.
func TestLogicalSubscriber(t *testing.T) {
	tier.Full(t)
	shared := sharedServer(t, "postgres")
	subscriber, source := shared.fresh(), pgtest.ForTest(t, "wal_level=logical")
	publisher := subscriber
	admin, err := sql.Open("pgx", source.URL("postgres"))
	testaid.Must(t, err)
	publisher.admin = admin
	defer publisher.admin.Close()
	schema := "schema=" + subscriber.name
	for _, at := range []string{subscriber.url(subscriber.name), source.URL("postgres", schema)} {
		testaid.Must(t, subscriber.load(t, at, sharedtest.Quiet()).Close())
	}
	// No rows are published, so the subscriber has only what is written to it directly.
	publisher.exec(t, "CREATE PUBLICATION NAME FOR TABLE NAME.log WITH (publish = 'truncate')")
	subscriber.exec(t, fmt.Sprintf("CREATE SUBSCRIPTION NAME CONNECTION 'host=%s port=%s dbname=postgres user=%s password=%s' PUBLICATION NAME WITH (copy_data = false)",
		source.Dir(), source.Port(), pgtest.User, pgtest.Password))
	both := source.URL("postgres", schema, "host="+shared.pg.Dir()+","+source.Dir(), "port="+shared.pg.Port()+","+source.Port())
	writeTo := func(d database) {
		t.Helper()
		withRecord(t, d, both)
		var records int
		testaid.Must(t, d.admin.QueryRow(d.expand("SELECT count(*) FROM NAME.log")).Scan(&records))
		if records != 1 {
			t.Fatalf("the expected host has %d records", records)
		}
	}
	writeTo(publisher)
	testaid.Must(t, source.Stop())
	subscriber.exec(t, subscriber.createUser, subscriber.grantRows)
	refuses := func(url, advice string) {
		t.Helper()
		err := postgres.CheckImport(t.Context(), postgres.ImportOptions{URL: url, Replace: true})
		if err == nil || !strings.HasSuffix(err.Error(), subscriber.expand(advice)) {
			t.Errorf("a single host: %v, want %q", err, advice)
		}
	}
	const disable = "ALTER SUBSCRIPTION NAME DISABLE"
	refuses(subscriber.as("NAME:first"), disable)
	refuses(subscriber.behindPooler(t).url(subscriber.name), disable)
	subscriber.exec(t, disable)
	writeTo(subscriber)

	const setState = "UPDATE pg_subscription_rel SET srsubstate = '%s' WHERE srrelid = 'NAME.log'::regclass"
	subscriber.exec(t, fmt.Sprintf(setState, "d")) // as when the first copy meets keelson's own rows
	refuses(subscriber.as("NAME:first"), "and subscribe again")
	if _, err := postgres.Inspect(t.Context(), subscriber.as("NAME:first"), nil); err == nil {
		t.Error("an unfinished copy can be read")
	}
	subscriber.exec(t, fmt.Sprintf(setState, "r"))

	subscriber.exec(t, "REVOKE SELECT (subenabled) ON pg_subscription FROM PUBLIC")
	defer subscriber.exec(t, "GRANT SELECT (subenabled) ON pg_subscription TO PUBLIC")
	refuses(subscriber.as("NAME:first"), "drop the subscription")
	subscriber.exec(t, "ALTER SUBSCRIPTION NAME SET (slot_name = NONE)", "DROP SUBSCRIPTION NAME")
	subscriber.load(t, subscriber.as("NAME:first"), sharedtest.Quiet())
}

// TestDumpAfterStart: a dump adds no records to tables that keelson has made, but it fills its own tables and truncated ones.
func TestDumpAfterStart(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d, file := sharedServer(t, "postgres").fresh(), filepath.Join(t.TempDir(), "dump")
	run := func(program string, args ...string) string {
		out, _ := exec.CommandContext(t.Context(), d.pg.Program(program), append(args, "--dbname="+d.pg.URL("postgres"))...).CombinedOutput()
		return string(out)
	}
	withRecord(t, d, d.url(d.name))
	run("pg_dump", "--format=custom", "--schema="+d.name, "--file="+file)
	for _, c := range []struct {
		sql      string
		restores []string
		records  int
	}{
		{"", []string{"--no-owner"}, 0},
		{"", []string{"--data-only"}, 0},
		{"", []string{"--clean"}, 1},
		{"DROP SCHEMA NAME CASCADE", []string{"--schema-only", "--data-only"}, 1},
		{"TRUNCATE NAME.log, NAME.head, NAME.kept, NAME.name", []string{"--data-only"}, 1},
	} {
		d.exec(t, "DROP SCHEMA NAME CASCADE")
		testaid.Must(t, d.load(t, d.url(d.name), sharedtest.Quiet()).Close())
		d.exec(t, c.sql)
		var out string
		for _, flag := range c.restores {
			out += run("pg_restore", flag, file)
		}
		var records int
		testaid.Must(t, d.admin.QueryRow(d.expand("SELECT count(*) FROM NAME.log")).Scan(&records))
		if records != c.records || strings.Contains(out, "before you load a dump") != (records == 0) {
			t.Fatalf("%+v: %d records\n%s", c, records, out)
		}
		testaid.Must(t, d.load(t, d.url(d.name), sharedtest.Quiet()).Close())
	}
}

// TestImportCheckBesideFirstStart: with --restore-if-empty, a server looks for data while another one creates the tables.
func TestImportCheckBesideFirstStart(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	eachDatabase(t, func(t *testing.T, d database) {
		for range 15 {
			url := d.url(d.fresh().name)
			target, err := pick[driver.Location](d, postgres.Place(url), mysql.Place(url)).Target(&driver.Config{Logger: sharedtest.Quiet()}, false)
			testaid.Must(t, err)
			var started atomic.Bool
			var checks sync.WaitGroup
			for range 3 {
				checks.Go(func() {
					for !started.Load() && !t.Failed() {
						if err := target.Check(t.Context()); err != nil {
							t.Error(err)
						}
					}
				})
			}
			log, err := d.open(url, sharedtest.Quiet())
			started.Store(true)
			checks.Wait()
			testaid.Must(t, err)
			testaid.Must(t, log.Close())
		}
	})
}
