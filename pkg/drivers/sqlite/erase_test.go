package sqlite

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// secret fills the values that these tests delete, so that any remainder can be found.
const secret = "SeCrEt"

func succeeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// nextBatch returns the batch after the head with a put of each value, and a compaction record.
func nextBatch(l *Log, values ...[]byte) *eventlog.Batch {
	b := &eventlog.Batch{ID: eventlog.NewBatchID(), Base: eventlog.Position(l.head.position.Load())}
	add := func(r eventlog.Record) {
		r.Seq, r.Position, r.Revision.Main = l.head.seq+int64(len(b.Records))+1, b.Position(), int64(b.Position())
		b.Records = append(b.Records, r)
	}
	for _, value := range values {
		add(eventlog.Record{Kind: eventlog.KindPut, Key: []byte("key"), Value: value, CreateRevision: 1, Version: 1})
	}
	add(eventlog.Record{Kind: eventlog.KindCompact})
	return b
}

// churn writes values of many sizes and deletes the secret ones, in rounds that reuse the
// freed pages. It returns the others by seq.
func churn(t *testing.T, l *Log, rounds, n int) map[int64][]byte {
	t.Helper()
	random, kept := rand.New(rand.NewPCG(1, 2)), map[int64][]byte{}
	for range rounds {
		var values [][]byte
		var pending []int64
		for i := range int64(n) {
			size := 1 + random.IntN([]int{10, 60, 300, 800, 3000}[random.IntN(5)])
			if random.IntN(3) > 0 {
				values, pending = append(values, bytes.Repeat([]byte(secret), size)), append(pending, l.head.seq+1+i)
			} else {
				values = append(values, bytes.Repeat([]byte("public"), size))
				kept[l.head.seq+1+i] = values[i]
			}
		}
		succeeds(t, l.Append(t.Context(), nextBatch(l, values...)))
		succeeds(t, l.Compact(t.Context(), pending))
	}
	return kept
}

// withSecret returns the files of dir that contain a secret. Closing the database file drops
// this process's locks on it, which is harmless without other processes.
func withSecret(t *testing.T, dir string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	succeeds(t, err)
	for _, e := range entries {
		content, err := os.ReadFile(filepath.Join(dir, e.Name()))
		succeeds(t, err)
		if n := bytes.Count(content, []byte(secret)); n > 0 {
			names = append(names, fmt.Sprint(e.Name(), ":", n))
		}
	}
	return names
}

func TestDefragmentErases(t *testing.T) {
	t.Parallel()
	for name, size := range map[string][2]int{"one leaf": {1, 2}, "two levels": {4, 40}, "three levels": {12, 400}} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			l := mustOpen(t, dir)
			kept := churn(t, l, size[0], size[1])
			succeeds(t, l.Defragment(t.Context(), eventlog.FreeSpace))
			if size[0] > 1 && withSecret(t, dir) == nil {
				t.Fatal("freeing space has left nothing to erase")
			}
			succeeds(t, l.writer.exec("DROP TABLE IF EXISTS cluster")) // added again, it takes over a page of the log
			succeeds(t, l.SetClusterID(t.Context(), 7))
			repairing := filepath.Join(dir, layout.Repair)
			succeeds(t, os.Mkdir(repairing, 0o700))
			succeeds(t, os.WriteFile(l.path+partSuffix, []byte(secret), 0o600))
			_, err := l.journal.file.WriteAt([]byte(secret), pageSize)
			succeeds(t, err)

			writing, stop := context.WithCancel(t.Context())
			var writer sync.WaitGroup
			writer.Go(func() {
				for i := 0; i < 300 && writing.Err() == nil; i++ {
					if err := l.Append(t.Context(), nextBatch(l, make([]byte, 3000), make([]byte, 4200))); err != nil {
						t.Error(err)
					}
				}
			})
			err = l.Defragment(t.Context(), eventlog.Erase)
			stop()
			writer.Wait()
			succeeds(t, err)
			if found := withSecret(t, dir); found != nil {
				t.Errorf("deleted values are in %v", found)
			}
			if _, err := os.Stat(repairing); err == nil {
				t.Error("the copies of a killed repair remain")
			}
			for seq, want := range kept {
				if got, err := l.Values(t.Context(), []int64{seq}, nil); err != nil || !bytes.Equal(got[0], want) {
					t.Fatalf("record %d has changed: %v", seq, err)
				}
			}
			succeeds(t, l.Close())
			in, err := Inspect(dir)
			succeeds(t, err)
			defer in.Close()
			succeeds(t, in.Integrity(t.Context(), 5, func(problem string) { t.Error(problem) }))
		})
	}
}

// TestEraseJournal: entries that the database lacks survive, and a start after a kill finds them.
func TestEraseJournal(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l := mustOpen(t, dir)
	defer l.Close()
	journal := func(value []byte) *eventlog.Batch {
		b := nextBatch(l, value)
		if data, err := l.Journal(t.Context(), b); err != nil || data == nil {
			t.Fatalf("Journal: %d bytes, %v", len(data), err)
		}
		return b
	}
	succeeds(t, l.Append(t.Context(), journal(bytes.Repeat([]byte(secret), 4000))))
	succeeds(t, l.Compact(t.Context(), []int64{1}))
	pending := journal(bytes.Repeat([]byte("public"), 1000)).Records[0]
	succeeds(t, l.Defragment(t.Context(), eventlog.Erase))
	if found := withSecret(t, dir); found != nil {
		t.Errorf("deleted values are in %v", found)
	}
	killed := filepath.Join(t.TempDir(), "killed")
	succeeds(t, os.CopyFS(killed, os.DirFS(dir)))
	again := mustOpen(t, killed)
	defer again.Close()
	if got, err := again.Values(t.Context(), []int64{pending.Seq}, nil); err != nil || !bytes.Equal(got[0], pending.Value) {
		t.Errorf("the write that only the journal had is lost: %v", err)
	}
}

// TestEraseBesideReader: Defragment does not claim success while a reader keeps old pages,
// and its advice works.
func TestEraseBesideReader(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := t.TempDir()
	l := mustOpen(t, dir)
	defer l.Close()
	churn(t, l, 1, 20)
	shell, err := openMode("ro", l.path, "BEGIN", "SELECT count(*) FROM log")
	succeeds(t, err)
	if err := l.Defragment(t.Context(), eventlog.Erase); !errors.Is(err, errReader) {
		t.Errorf("Defragment beside a reader: %v", err)
	}
	succeeds(t, shell.close())
	succeeds(t, l.Defragment(t.Context(), eventlog.Erase))
	if found := withSecret(t, dir); found != nil {
		t.Errorf("deleted values are in %v", found)
	}
}

// TestEraseForeignPages: Defragment does not claim success for pages that it cannot erase.
func TestEraseForeignPages(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l := mustOpen(t, dir)
	succeeds(t, l.Close())
	shell, err := openConn(l.path, "PRAGMA journal_mode=DELETE", "PRAGMA page_size=8192", "VACUUM")
	succeeds(t, err)
	succeeds(t, shell.close())
	l = mustOpen(t, dir)
	defer l.Close()
	if err := l.Defragment(t.Context(), eventlog.Erase); !errors.Is(err, ErrForeign) {
		t.Errorf("Defragment: %v", err)
	}
	succeeds(t, l.Err())
}

// TestEraseSparesDamage: no flipped bit in the header of a page gets a row zeroed.
func TestEraseSparesDamage(t *testing.T) {
	t.Parallel()
	l := mustOpen(t, t.TempDir())
	defer l.Close()
	value := []byte("a value that stays")
	succeeds(t, l.Append(t.Context(), nextBatch(l, value, []byte(secret), value, value)))
	succeeds(t, l.Compact(t.Context(), []int64{2}))
	var page []byte
	var err error
	l.writerDo(t, func() { page, err = readPages(l.writer.conn, []int64{l.pages.Root}, nil) })
	succeeds(t, err)
	for bit := range (8 + 2*4) * 8 {
		flipped := bytes.Clone(page)
		flipped[bit/8] ^= 1 << (bit % 8)
		e := sqlitefile.Eraser{
			File:  bytes.NewReader(append(make([]byte, pageSize), flipped...)),
			Write: func(_ int64, clean []byte) error { copy(flipped, clean); return nil },
		}
		if err := e.Erase(2); err == nil && bytes.Count(flipped, value) != 3 {
			t.Errorf("bit %d: a row was erased", bit)
		}
	}
}
