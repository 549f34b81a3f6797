package sqllog_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
)

func (d database) count(t *testing.T, table, condition string) (n int) {
	t.Helper()
	testaid.Must(t, d.admin.QueryRow(d.expand("SELECT count(*) FROM "+d.table(table)+" WHERE "+condition)).Scan(&n))
	return n
}

// losing runs fn, and then puts the counters back, as a failover would.
func (d database) losing(t *testing.T, fn func()) {
	t.Helper()
	status, saved := d.table("status"), d.table("saved")
	d.exec(t, "CREATE TABLE "+saved+" AS SELECT * FROM "+status)
	fn()
	d.exec(t, "DELETE FROM "+status, "INSERT INTO "+status+" SELECT * FROM "+saved, "DROP TABLE "+saved)
}

// withPuts returns a log with the records 1 and 2.
func (d database) withPuts(t *testing.T, url string) driver.SharedLog {
	t.Helper()
	log, head := d.load(t, url, testaid.NoLog()), new(eventlog.Head)
	sharedtest.AppendPut(t, log, head, "a")
	sharedtest.AppendPut(t, log, head, "b")
	return log.(driver.SharedLog)
}

// TestLostStep: no step follows one that is gone, even if that one had nothing to do.
func TestLostStep(t *testing.T) {
	kinds := map[string]func(*testing.T, driver.SharedLog) error{
		"delete":         func(t *testing.T, l driver.SharedLog) error { return l.Compact(t.Context(), []int64{1}) },
		"delete nothing": func(t *testing.T, l driver.SharedLog) error { return l.Compact(t.Context(), []int64{99}) },
		"store": func(t *testing.T, l driver.SharedLog) error {
			return l.EditHistory().Put(t.Context(), "a", []byte("b"))
		},
		"drop": func(t *testing.T, l driver.SharedLog) error { return l.EditHistory().Delete(t.Context(), "a") },
		"list": func(t *testing.T, l driver.SharedLog) error {
			_, err := l.EditHistory().List(t.Context())
			return err
		},
	}
	for name, step := range kinds {
		t.Run(name, func(t *testing.T) {
			eachDatabase(t, func(t *testing.T, d database) {
				log := d.withPuts(t, d.url(d.name))
				d.disconnect(t) // the harmless twin
				d.losing(t, func() { testaid.Must(t, step(t, log)) })
				if err := log.Compact(t.Context(), []int64{2}); !errors.Is(err, eventlog.ErrTakenBack) || errors.Is(err, eventlog.ErrLost) {
					t.Errorf("the next step: %v", err)
				}
				if d.count(t, "log", "seq = 2") != 1 || !log.Reopens(log.Err()) {
					t.Errorf("the next step has deleted a record, or the log cannot be loaded again: %v", log.Err())
				}
			})
		})
	}
}

// TestLostLoad: a server must not rely on deletions that it has only seen on a former primary.
func TestLostLoad(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		testaid.Must(t, d.withPuts(t, d.url(d.name)).Close())
		var log eventlog.Log
		d.losing(t, func() { log = d.load(t, d.url(d.name), testaid.NoLog()) })
		if err := log.Compact(t.Context(), []int64{1}); !errors.Is(err, eventlog.ErrTakenBack) {
			t.Errorf("the first deletion: %v", err)
		}
	})
}

// TestStepInOtherTimeline: a failover has replaced the last batch that the server has read, and the log has grown past it.
func TestStepInOtherTimeline(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		log := d.withPuts(t, d.url(d.name))
		other := d.load(t, d.url(d.name), testaid.NoLog())
		sharedtest.AppendPut(t, other, &eventlog.Head{Position: 2, Seq: 2, Revision: 2}, "c")
		d.exec(t, "UPDATE "+d.table("log")+" SET batch = 'the id of another batch' WHERE seq = 2")
		if err := log.Compact(t.Context(), []int64{1}); !errors.Is(err, eventlog.ErrLost) || d.count(t, "log", "seq = 1") != 1 {
			t.Errorf("a deletion in another timeline: %v", err)
		}
	})
}

// TestStepsWithoutTable: a server that cannot count its steps serves, but deletes nothing until the table is there.
func TestStepsWithoutTable(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		testaid.Must(t, d.load(t, d.url(d.name), testaid.NoLog()).Close())
		d.exec(t, "DROP TABLE "+d.table("status"), d.createUser, d.grantRows)
		log := d.withPuts(t, d.as("NAME:first"))
		err := log.Compact(t.Context(), []int64{1})
		if err == nil || !strings.Contains(err.Error(), "start keelson once as a user who may create tables") || log.Err() != nil {
			t.Fatalf("Compact: %v; the log: %v", err, log.Err())
		}
		if _, err := log.EditHistory().List(t.Context()); err == nil || errors.Is(err, archive.ErrRefused) {
			t.Errorf("List: %v, want an error for which the history is not given up", err)
		}
		testaid.Must(t, log.Close())
		testaid.Must(t, d.load(t, d.url(d.name), testaid.NoLog()).Close())
		d.exec(t, d.grantRows)
		testaid.Must(t, d.load(t, d.as("NAME:first"), testaid.NoLog()).Compact(t.Context(), []int64{1}))
		if d.count(t, "log", "seq = 1") != 0 {
			t.Error("the record is still there")
		}
	})
}

// TestRefusedHistory: only an error of the history's own statements lets the archive give up.
func TestRefusedHistory(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		history := d.withPuts(t, d.url(d.name)).EditHistory()
		d.exec(t, "DROP TABLE "+d.table("history"))
		if names, err := history.List(t.Context()); err != nil || len(names) > 0 {
			t.Errorf("without a table: %v, %v", names, err)
		}
		testaid.Must(t, history.Delete(t.Context(), "a"))
		testaid.Must(t, history.Put(t.Context(), "a", []byte("b")))
		d.exec(t, "ALTER TABLE "+d.table("history")+" DROP COLUMN origin")
		if err := history.Put(t.Context(), "c", []byte("d")); !errors.Is(err, archive.ErrRefused) {
			t.Errorf("with another table: %v", err)
		}
	})
}

// TestLostStepOfCommand: a command that changes the history fails after a loss, and can start again.
func TestLostStepOfCommand(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		d.withPuts(t, d.url(d.name))
		blobs := (&pair{database: d}).location(d.url(d.name)).History()
		testaid.Must(t, blobs.Put(t.Context(), "old", []byte("a")))
		d.losing(t, func() { testaid.Must(t, blobs.Put(t.Context(), "new", []byte("b"))) })
		if err := blobs.Delete(t.Context(), "old"); err == nil || d.count(t, "history", "name = 'old'") != 1 {
			t.Errorf("a blob is deleted although its replacement is lost: %v", err)
		}
		testaid.Must(t, blobs.Put(t.Context(), "new", []byte("b")))
	})
}

// TestLostClusterID: a server must not report an ID that the next one would not find.
func TestLostClusterID(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		backend, err := (&pair{database: d}).location(d.url(d.name)).Open(t.Context(), &driver.Config{Logger: testaid.NoLog()}, nil)
		testaid.Must(t, err)
		opened, err := backend.Open(t.Context(), nil)
		testaid.Must(t, err)
		log := opened.Log
		defer log.Close()
		d.exec(t, pick(d, "UPDATE NAME.name SET cluster_id = ''", "UPDATE NAME.keelson_name SET name = '' WHERE id = 2"))
		if _, err := log.Load(t.Context(), func(*eventlog.Record) error { return nil }); err == nil {
			t.Error("the log is loaded")
		}
	})
}
