package sqllog_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// TestInterruptedRestore: the first part of a dump is never taken for a new database.
func TestInterruptedRestore(t *testing.T) {
	const noVersion = "DROP TABLE NAME.keelson_version"
	eachDatabase(t, func(t *testing.T, d database) {
		for _, cut := range pick(d, [][]string{{"TRUNCATE NAME.log, NAME.version"}}, [][]string{
			{noVersion, "DELETE FROM NAME.keelson_log"},
			{noVersion, "DROP TABLE NAME.keelson_log"},
			{noVersion, "DROP TABLE NAME.keelson_log, NAME.keelson_kept"},
		}) {
			d := d.fresh()
			at := d.url(d.name)
			log := d.load(t, at, sharedtest.Quiet())
			sharedtest.AppendPut(t, log, &eventlog.Head{}, "a")
			testaid.Must(t, log.Close())
			d.exec(t, cut...)
			log, err := d.open(at, sharedtest.Quiet())
			if err == nil {
				_ = log.Close()
			}
			if err == nil || !strings.Contains(err.Error(), "as after an interrupted restore") || d.pg == nil && !errors.Is(err, mysql.ErrUnsuited) {
				t.Fatalf("%q: %v", cut, err)
			}
			if _, err := pick(d, postgres.Place(at).Check, mysql.Place(at).Check)(t.Context(), nil); err == nil || !strings.Contains(err.Error(), "as after an interrupted restore") {
				t.Errorf("%q: Check: %v", cut, err)
			}
			if !strings.HasSuffix(err.Error(), " tables to start empty") {
				t.Errorf("%q: the advice must keep the schema: %v", cut, err)
			}
			in := pick(d, "NAME.", "NAME.keelson_")
			tables := strings.Fields("deadline head history kept lessor log name reader renewal status version")
			d.exec(t, "DROP TABLE IF EXISTS "+in+strings.Join(tables, ", "+in)+" CASCADE")
			d.load(t, at, sharedtest.Quiet())
		}
	})
}

// TestMissingName: Check finds the empty table that prevents a start, and Load names it.
func TestMissingName(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		at := d.url(d.name)
		testaid.Must(t, d.load(t, at, sharedtest.Quiet()).Close())
		d.exec(t, pick(d, "DELETE FROM NAME.name", "DELETE FROM NAME.keelson_name"))
		report, err := pick(d, postgres.Place(at).Check, mysql.Place(at).Check)(t.Context(), nil)
		testaid.Must(t, err)
		if len(report.Findings) != 1 {
			t.Errorf("findings: %+v", report.Findings)
		}
		log, err := d.open(at, sharedtest.Quiet())
		testaid.Must(t, err)
		defer func() { _ = log.Close() }()
		if _, err := log.Load(t.Context(), func(*eventlog.Record) error { return nil }); !errors.Is(err, eventlog.ErrCorrupt) {
			t.Errorf("Load: %v", err)
		}
	})
}

// TestMissingTable: every error has advice, and none is to save data that cannot be read.
func TestMissingTable(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		for _, tables := range pick(d,
			[]string{"NAME.log, NAME.reader CASCADE", "NAME.kept", "NAME.version", "NAME.version, NAME.log CASCADE"},
			[]string{"NAME.keelson_log, NAME.keelson_reader", "NAME.keelson_kept"},
		) {
			d := d.fresh()
			at := d.fill(t)
			d.exec(t, "DROP TABLE "+tables)
			if report, err := d.check(t.Context(), at); report != nil || err == nil || !strings.Contains(err.Error(), sqllog.ReloadAdvice) {
				t.Errorf("%s: Check: %+v, %v", tables, report, err)
			}
			log, err := d.open(at, sharedtest.Quiet())
			if err == nil {
				_, err = log.Load(t.Context(), func(*eventlog.Record) error { return nil })
				testaid.Must(t, log.Close())
			}
			if err == nil || strings.Count(err.Error(), "is missing") != 1 {
				t.Errorf("%s: Load: %v", tables, err)
			}
		}
	})
}
