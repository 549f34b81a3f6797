package takeover

import (
	"errors"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
	pgdriver "github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// openLog opens keelson's data like a server with --datastore. An export sees it only after Load.
func (s subject) openLog() (log eventlog.Log) {
	testaid.Must(s.t, s.with(func(e Endpoint) error {
		c, err := e.(shared).server.connect(s.t.Context(), false)
		testaid.Must(s.t, err)
		if c.sql == &postgresDialect {
			log, err = pgdriver.Open(s.t.Context(), pgdriver.Options{URL: c.datastore, Logger: quiet})
		} else {
			log, err = mysql.Open(s.t.Context(), mysql.Options{URL: c.datastore, Logger: quiet})
		}
		return errors.Join(err, c.db.Close())
	}))
	s.t.Cleanup(func() { _ = log.Close() }) // it may have failed or be closed
	return log
}

// TestReplicaMissedByExport: after an export, keelson's data serves no write, read or start until
// the next takeover.
func TestReplicaMissedByExport(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for readers, url := range map[string]string{
		"keelson_public.reader": pgtest.ForTest(t, "fsync=off").URL("kine"),
		"keelson_reader":        "mysql://" + mytest.ForTest(t).DSN("kine"),
	} {
		s := subject{t, url}
		s.write(keys{"a"})
		for range 2 {
			var batch eventlog.Batch
			load := func(log eventlog.Log) error {
				head, err := log.Load(t.Context(), func(*eventlog.Record) error { return nil })
				if err == nil {
					batch = eventlog.Batch{ID: eventlog.NewBatchID(), Base: head.Position, Records: []eventlog.Record{{
						Seq: head.Seq + 1, Position: head.Position + 1, Kind: eventlog.KindPut, Key: []byte("b"), Value: []byte{},
						Revision: eventlog.Revision{Main: 100}, CreateRevision: 100, Version: 1,
					}}}
				}
				return errors.Join(err, log.Close())
			}
			testaid.Must(t, load(s.openLog()))
			writer, reader := s.openLog(), s.openLog()
			_, err := writer.Head(t.Context())
			testaid.Must(t, err)

			s.exec("DELETE FROM " + readers) // on a busy machine, Close may leave its report behind
			testaid.Must(t, s.handBack(Export{}))
			_, read := reader.Head(t.Context())
			for name, err := range map[string]error{"write": writer.Append(t.Context(), &batch), "read": read, "start": load(s.openLog())} {
				if !errors.Is(err, eventlog.ErrFailed) || !strings.Contains(err.Error(), "start keelson kine") {
					t.Errorf("%s after the export: %v", name, err)
				}
			}
			testaid.Must(t, errors.Join(writer.Close(), reader.Close()))
			s.kineHas("a", false)
			s.keelsonHas("a")
		}
	}
}

// TestHandedBackData: after an export, keelson's data is no source for a copy, and does not
// compete with kine's table even if the state table was dropped.
func TestHandedBackData(t *testing.T) {
	t.Parallel()
	for state, url := range map[string]string{
		`"keelson-kine"`: pgtest.ForTest(t, "fsync=off").URL("kine"),
		"`keelson-kine`": "mysql://" + mytest.ForTest(t).DSN("kine"),
	} {
		s := subject{t, url}
		s.write(keys{"a"})
		place := s.take()
		testaid.Must(t, s.handBack(Export{}))
		src, err := place.Source(t.Context(), driver.SourceOptions{Logger: quiet})
		if err == nil {
			testaid.Must(t, src.Close())
		}
		if !errors.Is(err, sqllog.ErrRetiredSource) {
			t.Errorf("reading the stale data: %v", err)
		}
		if _, err := place.Check(t.Context(), nil); !errors.Is(err, sqllog.ErrRetiredSource) {
			t.Errorf("checking the stale data: %v", err)
		}
		s.exec("UPDATE kine SET name = 'later' WHERE name = 'a'")
		s.exec("DROP TABLE " + state)
		testaid.Must(t, s.handBack(Export{Force: true}))
		s.kineHas("later", false)
		s.keelsonHas("later")
		s.keelsonHas("later")
	}
}

// TestFailedExport: the next start must not replace keelson's data with the exported rows.
func TestFailedExport(t *testing.T) {
	tier.Full(t)
	s := subject{t, pgtest.ForTest(t, "fsync=off").URL("kine")}
	fails := func(opt Export, want string) {
		t.Helper()
		if err := s.handBack(opt); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("got %v, want %q", err, want)
		}
	}
	s.write(keys{"a", "b"})
	before := s.keelsonState()
	s.exec("ALTER TABLE kine RENAME stale TO blocks_unfence")
	for _, opt := range []Export{{}, {Source: keys{"other"}, Force: true}} {
		fails(opt, "keelson's data is still current")
		if after := s.keelsonState(); after.Revision != before.Revision || after.Compacted != before.Compacted {
			t.Fatalf("keelson has %+v, want %+v", after, before)
		}
		s.keelsonHas("a b")
	}
	if !crashes(2, func() { _ = s.handBack(Export{}) }) { // after the table is marked as current
		t.Fatal("no crash")
	}
	fails(Export{}, "the export is unfinished")
	s.exec("ALTER TABLE kine RENAME blocks_unfence TO stale; ALTER TABLE kine ADD CHECK (id < 9) NOT VALID")
	testaid.Must(t, s.handBack(Export{}))
	s.kineHas("a b", false)
	fails(Export{Source: keys(strings.Split("abcdefghi", "")), Force: true}, "kine is locked out")
}
