package sqlite

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// journalPut journals a batch of one put, and appends it if it is to be in the database.
func journalPut(t *testing.T, l *Log, position int64, stored bool) {
	t.Helper()
	b := &eventlog.Batch{ID: eventlog.NewBatchID(), Base: eventlog.Position(position - 1)}
	b.Records = []eventlog.Record{{
		Seq: position, Position: b.Position(), Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: position + 1},
		Key: []byte("key"), Value: []byte("value"), CreateRevision: 2, Version: position,
	}}
	if data, err := l.Journal(t.Context(), b); err != nil || data == nil {
		t.Fatalf("Journal: %d bytes, %v", len(data), err)
	}
	if stored {
		if err := l.Append(t.Context(), b); err != nil {
			t.Fatalf("Append: %v", err)
		}
	}
}

// TestCloseBesideJournal: what was journaled before Close is there, and later calls return
// ErrClosed.
func TestCloseBesideJournal(t *testing.T) {
	dir := t.TempDir()
	for range 10 {
		l := mustOpen(t, dir)
		head := l.head.now()
		began, ended := make(chan struct{}, 1), make(chan error, 1)
		go func() {
			for {
				b := &eventlog.Batch{Base: head.Position, Records: []eventlog.Record{{
					Seq: head.Seq + 1, Position: head.Position + 1, Kind: eventlog.KindDelete, Revision: eventlog.Revision{Main: head.Seq + 2}, Key: []byte("key"),
				}}}
				data, err := l.Journal(context.Background(), b)
				if err != nil {
					ended <- err
					return
				}
				if data != nil { // else the journal is full
					head.Position, head.Seq = head.Position+1, head.Seq+1
				}
				select {
				case began <- struct{}{}:
				default:
				}
			}
		}()
		<-began
		if err := l.Close(); err != nil {
			t.Fatalf("Close: %v", err)
		}
		if err := <-ended; !errors.Is(err, eventlog.ErrClosed) || l.Err() != nil {
			t.Fatalf("Journal: %v; the log: %v", err, l.Err())
		}
		l = mustOpen(t, dir)
		if got := l.head.now(); got.Position != head.Position {
			t.Fatalf("the head is %d, but %d were journaled", got.Position, head.Position)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestJournalOfNewer: a copy of the database that takes the place of the database does not
// get the writes that came after the copy.
func TestJournalOfNewer(t *testing.T) {
	for _, killed := range []bool{false, true} {
		dir := t.TempDir()
		l := mustOpen(t, dir)
		journalPut(t, l, 1, true)
		saved := filepath.Join(t.TempDir(), "saved")
		if err := l.writer.exec("VACUUM INTO '" + saved + "'"); err != nil {
			t.Fatal(err)
		}
		journalPut(t, l, 2, !killed)
		if killed {
			before := dir
			dir = filepath.Join(t.TempDir(), "killed")
			if err := os.CopyFS(dir, os.DirFS(before)); err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			l = mustOpen(t, dir)
		}
		if got := l.head.position.Load(); got != 2 {
			t.Errorf("killed %t: the head is %d", killed, got)
		}
		if err := errors.Join(l.Close(), os.Rename(saved, filepath.Join(dir, layout.Database))); err != nil {
			t.Fatal(err)
		}
		l, err := Open(t.Context(), Options{Dir: dir, Copied: true})
		succeeds(t, err)
		if got := l.head.position.Load(); got != 1 {
			t.Errorf("killed %t: the copy is at position %d, want 1", killed, got)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestCloseWhileLocked: another program that has locked the database does not make Close
// fail.
func TestCloseWhileLocked(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, dir)
	journalPut(t, l, 1, true)
	shell, err := openConn(l.path, "BEGIN IMMEDIATE")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(l.writer.exec("PRAGMA busy_timeout=0"), l.Close(), shell.close()); err != nil {
		t.Error(err)
	}
	l = mustOpen(t, dir)
	defer l.Close()
	if got := l.head.position.Load(); got != 1 {
		t.Errorf("then the head is %d", got)
	}
}

// TestJournalFull: a batch for which the journal has no space is one for the database.
func TestJournalFull(t *testing.T) {
	l := mustOpen(t, t.TempDir())
	defer l.Close()
	journalPut(t, l, 1, true)
	full, err := os.OpenFile("/dev/full", os.O_RDWR, 0)
	if err != nil {
		t.Skip("only Linux has /dev/full")
	}
	defer l.journal.file.Close()
	l.journal.file = full
	b := &eventlog.Batch{Base: 1, Records: []eventlog.Record{{Seq: 2, Position: 2, Kind: eventlog.KindDelete, Revision: eventlog.Revision{Main: 3}, Key: []byte("key")}}}
	if data, err := l.Journal(t.Context(), b); data != nil || err != nil || l.Err() != nil {
		t.Errorf("%d bytes, %v, and then %v", len(data), err, l.Err())
	}
}

// TestRoom: no entry takes a page that is still needed, and an empty journal has room for
// each entry that fits.
func TestRoom(t *testing.T) {
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		j := ring{pages: 8 + random.Int64N(40)}
		needed := make(map[int64]int64) // the position of the entry on each page
		stored, position := int64(0), int64(0)
		for range 2000 {
			n := 1 + random.Int64N(min(j.pages-1, 12))
			if random.IntN(20) == 0 {
				n = j.pages - 1
			}
			page := j.room(n, stored)
			if page == 0 && stored == position || page > 0 && page+n > j.pages {
				t.Fatalf("seed %d: %d of %d pages begin at %d, with batches %d to %d", seed, n, j.pages, page, stored+1, position)
			}
			if page > 0 {
				position++
				for p := page; p < page+n; p++ {
					if needed[p] > stored {
						t.Fatalf("seed %d: batch %d takes page %d of batch %d, but only %d are stored", seed, position, p, needed[p], stored)
					}
					needed[p] = position
				}
				j.pending, j.next = append(j.pending, entryRef{position, page}), page+n
			}
			if random.IntN(3) == 0 {
				stored += random.Int64N(position - stored + 1)
			}
		}
	}
}
