package writebehind_test

import (
	"database/sql"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	_ "modernc.org/sqlite" // the driver of the SQL shell

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/logtest"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/writebehind"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
)

func open(t testing.TB, dir string) *writebehind.Journaled {
	t.Helper()
	local, err := sqlite.Open(t.Context(), sqlite.Options{Dir: dir, Logger: testaid.NoLog()})
	if err != nil {
		t.Fatalf("Open: %v", err)
	}
	return writebehind.NewJournaled(local)
}

// TestJournaled: a log whose newest batches are in the journal is one as any other.
func TestJournaled(t *testing.T) {
	t.Parallel()
	logtest.Run(t, logtest.Harness{
		Open: func(t testing.TB, dir string) eventlog.Log {
			log := open(t, dir)
			log.Hold()
			return log
		},
		FailAppend: func(_ testing.TB, log eventlog.Log, persisted bool) {
			log.(*writebehind.Journaled).FailAppend(persisted)
		},
	})
}

// TestReadBesideShell: while an SQL shell keeps the newest batches from the database, the
// archive can read the records before them, and a snapshot everything.
func TestReadBesideShell(t *testing.T) {
	t.Parallel()
	h := begin(t, 1)
	h.append(2, 10)
	h.flush()
	h.append(1, 10)
	shell, err := sql.Open("sqlite", filepath.Join(h.dir, layout.Database))
	if err != nil {
		t.Fatal(err)
	}
	shell.SetMaxOpenConns(1)
	if _, err := shell.Exec("BEGIN IMMEDIATE"); err != nil {
		t.Fatal(err)
	}
	if records, rest, err := h.log.Records(t.Context(), []int64{1, 2}); err != nil || len(records) != 2 || len(rest) > 0 {
		t.Errorf("%d records, %d are left, %v", len(records), len(rest), err)
	}
	scan, err := h.log.Scan(t.Context(), func(eventlog.Position) (int64, error) { return 3, nil })
	if err != nil {
		t.Fatal(err)
	}
	var seqs []int64
	err = scan.Records(t.Context(), func(records []eventlog.Record) error {
		for _, r := range records {
			seqs = append(seqs, r.Seq)
		}
		return nil
	})
	if err = errors.Join(err, scan.Close()); err != nil || !slices.Equal(seqs, []int64{1, 2, 3}) {
		t.Errorf("Scan: records %d, %v", seqs, err)
	}
	if _, err := shell.Exec("ROLLBACK"); err != nil {
		t.Fatal(err)
	}
	if records, _, err := h.log.Records(t.Context(), []int64{2, 3}); err != nil || len(records) != 2 {
		t.Errorf("then there are %d records, %v", len(records), err)
	}
	if err := shell.Close(); err != nil {
		t.Fatal(err)
	}
	if err := h.log.Close(); err != nil {
		t.Fatal(err)
	}
}

// renew appends the renewal of a Lease.
func (h *history) renew() {
	h.t.Helper()
	b := h.next(1, 500)
	b.Records[0].Key = []byte("/registry/leases/kube-system/kube-scheduler")
	if err := h.log.Append(h.t.Context(), b); err != nil {
		h.t.Fatalf("Append: %v", err)
	}
	h.batches = append(h.batches, *b)
}

// TestIdleRenewals: renewals cost no transaction until an ordinary write follows, many have
// collected, or their time is up.
func TestIdleRenewals(t *testing.T) {
	t.Parallel()
	h := begin(t, 1)
	defer h.log.Close()
	for _, then := range []func(){
		func() { h.append(1, 10) },
		func() {
			for range 256 - 20 {
				h.renew()
			}
		},
		func() { h.log.Idle(time.Millisecond); h.renew() },
	} {
		h.log.Idle(time.Hour)
		for range 20 {
			h.renew()
		}
		if n := h.log.Pending(); n != 20 {
			t.Fatalf("%d of 20 renewals wait in the journal", n)
		}
		h.check(h.crashed(), "after kill -9", nil)
		then()
		testaid.Eventually(t, "the database has everything", func() bool { return h.log.Pending() == 0 })
	}
}

// TestSteadyWrites: writes that are far apart share a transaction, which follows within 10 s or at a clean stop.
func TestSteadyWrites(t *testing.T) {
	for _, lazily := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			h := &history{t: t, random: rand.New(rand.NewPCG(1, 0)), log: open(t, t.TempDir())}
			if lazily {
				testaid.Must(t, h.log.SyncLazily(t.Context(), time.Hour))
			}
			_, err := h.log.Load(t.Context(), func(*eventlog.Record) error { return nil })
			testaid.Must(t, err)
			var pending []int
			for range 6 {
				h.append(1, 1000)
				time.Sleep(2 * time.Second)
				synctest.Wait()
				pending = append(pending, h.log.Pending())
			}
			testaid.Must(t, h.log.Close())
			if !slices.Equal(pending, []int{1, 2, 3, 4, 0, 1}) || h.log.Pending() > 0 {
				t.Errorf("lazily: %t: the database has lacked %v batches, and %d after the stop", lazily, pending, h.log.Pending())
			}
		})
	}
}

// TestLazy: a log that syncs lazily is one as any other.
func TestLazy(t *testing.T) {
	t.Parallel()
	logtest.Run(t, logtest.Harness{
		Open: func(t testing.TB, dir string) eventlog.Log {
			log := open(t, dir)
			if err := log.SyncLazily(t.Context(), time.Hour); err != nil {
				t.Fatal(err)
			}
			return log
		},
		FailAppend: func(_ testing.TB, log eventlog.Log, persisted bool) {
			log.(*writebehind.Journaled).FailAppend(persisted)
		},
	})
}

// TestScanOfLargeBatch: lazy sync keeps batches of any size in memory, and a scan delivers them in parts.
func TestScanOfLargeBatch(t *testing.T) {
	t.Parallel()
	h := &history{t: t, random: rand.New(rand.NewPCG(1, 0)), log: open(t, t.TempDir())}
	defer h.log.Close()
	testaid.Must(t, h.log.SyncLazily(t.Context(), time.Hour))
	_, err := h.log.Load(t.Context(), func(*eventlog.Record) error { return nil })
	testaid.Must(t, err)
	defer h.log.Pause()()
	h.append(5, eventlog.ScanBytes/2)
	scan, err := h.log.Scan(t.Context(), func(eventlog.Position) (int64, error) { return 5, nil })
	testaid.Must(t, err)
	var parts []int
	err = scan.Records(t.Context(), func(records []eventlog.Record) error {
		parts = append(parts, len(records))
		return nil
	})
	if err = errors.Join(err, scan.Close()); err != nil || h.log.Pending() != 1 || !slices.Equal(parts, []int{2, 2, 1}) {
		t.Errorf("parts of %v records, %d batches in memory: %v", parts, h.log.Pending(), err)
	}
}
