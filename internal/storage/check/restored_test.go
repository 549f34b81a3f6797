package check_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/storage/datadir"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/store"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
)

// TestRestored: a check finds nothing wrong in a log that was made from a snapshot, and
// in later changes.
func TestRestored(t *testing.T) {
	for seed := range uint64(3) {
		from, to := makeSQLite(t, seed, int(150*seed)), t.TempDir()
		var opt datalog.Options
		if seed == 2 {
			opt.BumpRevision = 1000
		}
		move(t, from, datalog.NewSink(inDirectory(t, to), opt))
		before := checkSQLite(t, from)
		r := checkSQLite(t, to)
		if !r.Clean() || r.Keys != before.Keys || r.Leases != before.Leases || len(r.Notes) != 0 {
			t.Errorf("seed %d: %+v, was %+v", seed, r, before)
		}
		log, err := sqlite.Open(t.Context(), sqlite.Options{Dir: to, Logger: testaid.NoLog()})
		if err != nil {
			t.Fatal(err)
		}
		history(t, log, seed, 100)
		if r := checkSQLite(t, to); !r.Clean() || len(r.Notes) != 0 {
			t.Errorf("seed %d: then %+v", seed, r)
		}
	}
}

func inDirectory(t *testing.T, dir string) datalog.Target {
	t.Helper()
	to, err := datadir.Place(dir).Target(&driver.Config{}, false)
	if err != nil {
		t.Fatal(err)
	}
	return to
}

func inPostgres(t *testing.T, url string) datalog.Target {
	t.Helper()
	to, err := postgres.Place(url).Target(&driver.Config{Logger: testaid.NoLog()}, true)
	if err != nil {
		t.Fatal(err)
	}
	return to
}

// move copies the data from directory from.
func move(t *testing.T, from string, to snapshot.Sink) {
	t.Helper()
	log, err := sqlite.Open(t.Context(), sqlite.Options{Dir: from, Logger: testaid.NoLog()})
	if err != nil {
		t.Fatal(err)
	}
	s, err := store.Open(t.Context(), log, store.Options{Logger: testaid.NoLog()})
	if err != nil {
		t.Fatal(err)
	}
	src, err := s.Export(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	_, err = snapshot.Copy(t.Context(), to, src, nil)
	if err := errors.Join(err, src.Close(), log.Close()); err != nil {
		t.Fatal(err)
	}
}

// TestRestoredPostgresNeverCompacted: if the source was never compacted, the check does
// not miss a compaction record, even if the import has replaced other data.
func TestRestoredPostgresNeverCompacted(t *testing.T) {
	url := pgtest.ForTest(t).URL("postgres")
	from := crafted(t, []eventlog.Record{grant(1, 60), put("a", 2, 0, 2, 1, 1), put("b", 3, 0, 3, 1, 0), put("a", 4, 0, 2, 2, 0)})
	for range 3 {
		move(t, from, datalog.NewSink(inPostgres(t, url), datalog.Options{}))
		if r := checkPostgres(t, url); !r.Clean() || len(r.Notes) != 0 {
			t.Errorf("%+v", r)
		}
	}
}

// ahead is data whose newest revisions have no records, as in kine's table.
type ahead struct{ snapshot.Source }

func (ahead) State() mvcc.State { return mvcc.State{Revision: 9} }

func (ahead) Records(_ context.Context, fn func(*eventlog.Record) error) error {
	r := put("a", 4, 0, 4, 1, 0)
	return fn(&r)
}

// TestRestoredAhead: this is not damage.
func TestRestoredAhead(t *testing.T) {
	dir := t.TempDir()
	if _, err := snapshot.Copy(t.Context(), datalog.NewSink(inDirectory(t, dir), datalog.Options{}), ahead{}, nil); err != nil {
		t.Fatal(err)
	}
	if r := checkSQLite(t, dir); !r.Clean() || r.Revision != 9 || len(r.Notes) != 1 || !strings.Contains(r.Notes[0], "the newest revision is 9, but the newest record has revision 4") {
		t.Errorf("%+v", r)
	}
}

// TestRestoredPostgres: the same in PostgreSQL, once more over existing data, and while a
// server writes.
func TestRestoredPostgres(t *testing.T) {
	url := pgtest.ForTest(t).URL("postgres")
	from := makeSQLite(t, 3, 300)
	for range 2 {
		move(t, from, datalog.NewSink(inPostgres(t, url), datalog.Options{}))
		if r := checkPostgres(t, url); !r.Clean() || len(r.Notes) != 0 {
			t.Errorf("%+v", r)
		}
	}
	log, err := postgres.Open(t.Context(), postgres.Options{URL: url, Logger: testaid.NoLog()})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan int)
	go func() {
		n := 0
		for ctx.Err() == nil {
			r, err := postgres.Place(url).Check(t.Context(), nil)
			if err != nil || !r.Clean() {
				t.Errorf("%+v, %v", r, err)
			}
			n++
		}
		done <- n
	}()
	history(t, log, 5, 300)
	stop()
	if n := <-done; n == 0 {
		t.Errorf("%d checks while a server wrote", n)
	}
}
