package sqllog_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/check"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// fill creates a log with one record, and returns its URL.
func (d database) fill(t *testing.T) string {
	t.Helper()
	log := d.load(t, d.url(d.name), sharedtest.Quiet())
	sharedtest.AppendPut(t, log, &eventlog.Head{}, "a")
	testaid.Must(t, log.Close())
	return d.url(d.name)
}

func (d database) check(ctx context.Context, at string) (*check.Report, error) {
	return pick(d, postgres.Place(at).Check, mysql.Place(at).Check)(ctx, nil)
}

// findings returns the findings of a check, which must be want in number.
func (d database) findings(t *testing.T, at string, want int) []check.Finding {
	t.Helper()
	report, err := d.check(t.Context(), at)
	testaid.Must(t, err)
	if len(report.Findings) != want {
		t.Fatalf("want %d findings: %+v", want, report.Findings)
	}
	return report.Findings
}

// TestHiddenRows: rows that row-level security hides are not damaged.
func TestHiddenRows(t *testing.T) {
	for _, table := range []string{"log", "head", "name"} {
		d := sharedServer(t, "postgres").fresh()
		d.fill(t)
		d.exec(t, d.createUser, d.grantRows, "ALTER TABLE NAME."+table+" ENABLE ROW LEVEL SECURITY")
		at := d.as("NAME:first")
		_, checked := d.check(t.Context(), at)
		log, loaded := d.open(at, sharedtest.Quiet())
		if loaded == nil {
			_, loaded = log.Load(t.Context(), func(*eventlog.Record) error { return nil })
			testaid.Must(t, log.Close())
		}
		for i, err := range []error{checked, loaded} {
			if err == nil || errors.Is(err, eventlog.ErrCorrupt) || !strings.Contains(err.Error(), "row-level security applies to the table "+table) {
				t.Errorf("%s, call %d: %v", table, i, err)
			}
		}
		d.exec(t, "CREATE POLICY everything ON NAME."+table+" USING (true)")
		d.findings(t, at, 0)
	}
}

// TestRewrittenTable: a check that overlaps keelson's own advice sees all rows.
func TestRewrittenTable(t *testing.T) {
	d := sharedServer(t, "postgres").fresh()
	at := d.fill(t)
	d.exec(t, "ALTER TABLE NAME.log SET UNLOGGED")
	var checking sync.WaitGroup
	defer checking.Wait()
	rewrite, err := d.admin.Begin()
	testaid.Must(t, err)
	defer func() { _ = rewrite.Rollback() }()
	_, err = rewrite.Exec(d.expand("ALTER TABLE NAME.log SET LOGGED"))
	testaid.Must(t, err)
	checking.Go(func() {
		if report, err := d.check(t.Context(), at); err != nil || !report.Clean() || report.Records != 1 {
			t.Errorf("%+v, %v", report, err)
		}
	})
	testaid.Eventually(t, "the check waits", func() bool {
		return d.admin.QueryRow(d.expand("SELECT 1 FROM pg_locks WHERE NOT granted AND relation = 'NAME.log'::regclass")).Scan(new(int)) == nil
	})
	testaid.Must(t, rewrite.Commit())
	checking.Wait()
}

// TestCheckSettings: a check reports the settings that a server refuses.
func TestCheckSettings(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		at := d.fill(t)
		for _, setting := range pick(d, []string{"synchronous_commit=off"}, []string{"innodb_flush_log_at_trx_commit=2", "max_allowed_packet=1048576"}) {
			t.Run(setting, func(t *testing.T) {
				name, value, _ := strings.Cut(setting, "=")
				if d.pg == nil {
					setGlobal(t, d, name, value)
				}
				if f := d.findings(t, at+pick(d, "&options=-c"+setting, ""), 1)[0]; f.Kind != "setting" || !strings.Contains(f.Problem, name) {
					t.Errorf("%+v", f)
				}
			})
		}
		d.findings(t, at, 0)
	})
}

// TestCheckTables: a check finds what only a server needs.
func TestCheckTables(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		at, prefix := d.fill(t), pick(d, "NAME.", "NAME.keelson_")
		d.exec(t, "DELETE FROM "+prefix+"lessor")
		d.exec(t, strings.TrimPrefix(d.findings(t, at, 1)[0].Advice, "run "))
		d.findings(t, at, 0)
		d.exec(t, "DROP TABLE "+prefix+"reader")
		d.findings(t, at, 1)
		source, err := pick(d, postgres.Place(at).Source, mysql.Place(at).Source)(t.Context(), driver.SourceOptions{Logger: sharedtest.Quiet()})
		testaid.Must(t, err) // as the advice needs
		testaid.Must(t, source.Close())
		d.exec(t, "DELETE FROM "+prefix+"version")
		if _, err := d.check(t.Context(), at); err == nil {
			t.Error("the version is not missed")
		}
	})
}

// TestKineTable: an empty store beside kine's data gets a warning.
func TestKineTable(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		warns := func(want int) eventlog.Log {
			t.Helper()
			log, warnings := openWatched(t, d, d.url(d.name))
			if got := warnings("run keelson kine"); len(got) != want {
				t.Errorf("want %d warnings: %q", want, got)
			}
			return log
		}
		warns(0)
		table := pick(d, "public.kine", "NAME.kine")
		d.exec(t, "CREATE TABLE "+table+" (id int)")
		defer d.exec(t, "DROP TABLE "+table)
		warns(0)
		d.exec(t, "INSERT INTO "+table+" VALUES (1)")
		sharedtest.AppendPut(t, warns(1), &eventlog.Head{}, "a")
		warns(0)
	})
}

// TestDeadInstanceOfAnotherRole: the survivor names the rights that it lacks, and they suffice.
func TestDeadInstanceOfAnotherRole(t *testing.T) {
	shortenLimit(t)
	d := sharedServer(t, "postgres").fresh()
	d.load(t, d.url(d.name), sharedtest.Quiet())
	d.exec(t, d.createUser, d.grantRows, "CREATE ROLE NAME_b LOGIN PASSWORD 'first' IN ROLE NAME")
	survivor, warnings := openWatched(t, d, d.as("NAME:first"))
	r := newRelay(t, d.as("NAME_b:first"))
	victim := d.load(t, r.url, sharedtest.Quiet())
	r.words.Store(new("WITH moved"))
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer cancel()
	put := func(ctx context.Context, log eventlog.Log) error {
		b := sharedtest.Put(eventlog.Head{}, "a")
		return log.Append(ctx, &b)
	}
	living, die := context.WithCancel(ctx)
	defer die()
	writers.Go(func() { _ = put(living, victim) })
	testaid.Eventually(t, "the victim holds the head", func() bool {
		_, err := d.admin.Exec(d.expand("SELECT 1 FROM NAME.head FOR UPDATE NOWAIT"))
		return err != nil && r.dead.Load()
	})
	die()
	writers.Go(func() {
		for ctx.Err() == nil && put(ctx, survivor) != nil {
		}
	})
	testaid.Eventually(t, "the survivor warns", func() bool { return len(warnings("cannot see or end it")) > 0 })
	_, advice, _ := strings.Cut(warnings("cannot see or end it")[0], ", run ")
	d.exec(t, advice)
	testaid.Eventually(t, "the survivor writes", func() bool {
		return d.admin.QueryRow(d.expand("SELECT 1 FROM NAME.head WHERE position = 1")).Scan(new(int)) == nil
	})
}
