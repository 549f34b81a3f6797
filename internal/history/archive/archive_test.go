package archive

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// records is a log of puts: record 7 is of revision 7.
type records struct{ err error }

func (l *records) Records(_ context.Context, seqs []int64) (found []eventlog.Record, rest []int64, err error) {
	for i, seq := range seqs {
		if i == 300 {
			return found, seqs[i:], l.err
		}
		key := fmt.Sprintf("key%d", seq%10)
		if seq%50 == 0 {
			key = "/registry/events/default/" + key
		}
		found = append(found, eventlog.Record{
			Seq: seq, Position: 3, Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: seq}, Key: []byte(key), Value: []byte("value"), Time: 1_800_000_000,
		})
	}
	return found, nil, l.err
}

func seqs(from, to int64) (all []int64) {
	for seq := from; seq <= to; seq++ {
		all = append(all, seq)
	}
	return all
}

func options() Options {
	return Options{Retention: time.Hour, MaxBytes: 1 << 30, Logger: testaid.NoLog()}
}

// show returns the compact revision that is left, and the seqs that there are.
func show(t *testing.T, blobs Blobs, compacted int64) (oldest int64, found []int64) {
	t.Helper()
	view, err := NewView(t.Context(), blobs, compacted)
	if err != nil {
		t.Fatal(err)
	}
	if err := view.Records(t.Context(), func(r *eventlog.Record) error {
		if string(r.Value) != "value" || r.Time != 1_800_000_000 || r.Revision.Main != r.Seq {
			t.Errorf("a record is %+v", r)
		}
		found = append(found, r.Seq)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	slices.Sort(found)
	return view.Oldest(), found
}

func expect(t *testing.T, blobs Blobs, compacted, wantOldest int64, want []int64) {
	t.Helper()
	want = slices.DeleteFunc(want, func(seq int64) bool { return seq%50 == 0 })
	if oldest, found := show(t, blobs, compacted); oldest != wantOldest || !slices.Equal(found, want) {
		t.Errorf("since revision %d: %v; want %d: %v", oldest, found, wantOldest, want)
	}
}

func TestKeep(t *testing.T) {
	ctx, blobs, began := t.Context(), InDirectory(t.TempDir()), time.Now()
	expect(t, blobs, 5, 5, nil)
	a := New(blobs, options())
	a.Begin(ctx, 1000, -1, true)
	a.Keep(ctx, &records{}, seqs(1, 700), 800)()
	a.Finish(ctx, 800)
	a.Finish(ctx, 900) // it had nothing to free
	expect(t, blobs, 900, 0, seqs(1, 700))

	// After a crash the rest is kept, and some of it again.
	a = New(blobs, options())
	a.Begin(ctx, 1200, 1000, false)
	a.Keep(ctx, &records{}, seqs(700, 750), 1000)()
	a.Finish(ctx, 1000)
	expect(t, blobs, 1000, 0, slices.Sorted(slices.Values(append(seqs(1, 700), seqs(700, 750)...))))
	if stats := a.Stats(); stats.Bytes == 0 || stats.Oldest.Before(began.Add(-time.Minute)) {
		t.Errorf("the figures are %+v", stats)
	}

	// A server without the flag has compacted up to 1100.
	a = New(blobs, options())
	a.Begin(ctx, 1200, 1100, true)
	a.Keep(ctx, &records{}, seqs(1101, 1110), 1150)()
	a.Finish(ctx, 1150)
	expect(t, blobs, 1150, 1100, seqs(1101, 1110))
	expect(t, blobs, 1160, 1160, nil) // the newest compaction is not kept yet

	// Other data has taken the place.
	a = New(blobs, options())
	a.Begin(ctx, 500, 400, true)
	expect(t, blobs, 400, 400, nil)
}

// failing is a disk on which every write fails while err is set, and may be nearly full.
type failing struct {
	Blobs
	err    error
	scarce bool
}

func (f *failing) Put(ctx context.Context, name string, data []byte) error {
	if f.err != nil {
		return f.err
	}
	return f.Blobs.Put(ctx, name, data)
}

func (f *failing) Scarce() bool { return f.scarce }

// TestNoRoom: history gives way to new history, and then to everything else. What comes after
// a gap does not pretend to know what was before.
func TestNoRoom(t *testing.T) {
	ctx, blobs := t.Context(), &failing{Blobs: InDirectory(t.TempDir())}
	a, hook := start(t, blobs, options(), 0)
	for i := range int64(4) {
		a.Keep(ctx, &records{}, seqs(10*i+1, 10*i+10), 10*i+20)()
		a.Finish(ctx, 10*i+20)
	}
	blobs.scarce = true
	_ = a.tidy(ctx)
	expect(t, blobs, 50, 30, seqs(21, 40))
	warned(t, hook, "the disk is nearly full")
	blobs.scarce, blobs.err = false, &os.PathError{Op: "write", Err: syscall.ENOSPC}
	a.Keep(ctx, &records{}, seqs(41, 50), 60)()
	if c := stored(t, blobs); len(c.segments)+len(c.notes) > 0 || !a.Stats().DiskLow {
		t.Errorf("on a full disk there are %+v, and %+v", c, a.Stats())
	}
	blobs.err = nil
	a.Finish(ctx, 60)
	expect(t, blobs, 60, 60, nil)
	a.Keep(ctx, &records{}, seqs(61, 70), 80)()
	a.Finish(ctx, 80)
	expect(t, blobs, 80, 60, seqs(61, 70))
	a.Keep(ctx, &records{err: errors.New("the log does not answer")}, seqs(71, 80), 90)()
	a.Finish(ctx, 90)
	_ = a.tidy(ctx)
	expect(t, blobs, 90, 90, nil)
}

func TestBounds(t *testing.T) {
	ctx, blobs := t.Context(), InDirectory(t.TempDir())
	opt := options()
	opt.Events = true
	a := New(blobs, opt)
	a.Begin(ctx, 0, -1, true)
	a.Keep(ctx, &records{}, seqs(1, 100), 100)()
	if _, found := show(t, blobs, 100); !slices.Contains(found, 50) {
		t.Error("events are not kept")
	}
	a.Keep(ctx, &records{}, seqs(101, 200), 200)()
	names, err := blobs.List(ctx)
	if err != nil || len(names) != 2 {
		t.Fatalf("%v, %v", names, err)
	}
	a.opt.MaxBytes = slices.Max(slices.Collect(maps.Values(names)))
	a.expire(ctx, stored(t, blobs), true)
	if oldest, found := show(t, blobs, 200); oldest != 100 || !slices.Equal(found, seqs(101, 200)) {
		t.Errorf("since revision %d: %v", oldest, found)
	}
	a.opt.Retention = -time.Second
	_ = a.tidy(ctx)
	if oldest, found := show(t, blobs, 200); oldest != 200 || len(found) > 0 || a.Stats() != (Stats{}) {
		t.Errorf("since revision %d: %v; %+v", oldest, found, a.Stats())
	}
	// The next segment does not claim what was dropped.
	a.opt.Retention = time.Hour
	a.Keep(ctx, &records{}, seqs(201, 210), 300)()
	if oldest, _ := show(t, blobs, 300); oldest != 200 {
		t.Errorf("since revision %d", oldest)
	}
	Discard(ctx, blobs, testaid.NoLog())
	if names, err := blobs.List(ctx); err != nil || len(names) > 0 {
		t.Errorf("there are %v, %v", names, err)
	}
}

// TestDamage: no byte of a segment can change unnoticed, and what is after it is still there.
func TestDamage(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	blobs := InDirectory(dir)
	a := New(blobs, options())
	a.Begin(ctx, 0, -1, true)
	a.Keep(ctx, &records{}, seqs(1, 10), 10)()
	a.Keep(ctx, &records{}, seqs(11, 20), 20)()
	paths, err := filepath.Glob(filepath.Join(dir, "history", "*"))
	if err != nil || len(paths) != 2 {
		t.Fatal(paths, err)
	}
	whole, err := os.ReadFile(paths[0])
	if err != nil {
		t.Fatal(err)
	}
	var damage error
	for i := range whole {
		damaged := slices.Clone(whole)
		damaged[i] ^= 1
		if err := os.WriteFile(paths[0], damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		view, err := a.View(ctx, 20)
		if err != nil {
			t.Fatal(err)
		}
		damage = view.Records(ctx, func(*eventlog.Record) error { return nil })
		if !errors.As(damage, new(*DamagedError)) {
			t.Fatalf("byte %d: %v", i, damage)
		}
	}
	a.Damaged(ctx, errors.New("another"))
	begins(t, a, 20, 0)
	a.Damaged(ctx, damage)
	begins(t, a, 20, 10)
	// It is still there, and a reader without a server moves it away, as the error says.
	testaid.Must(t, os.Rename(paths[0], filepath.Join(dir, "damaged")))
	expect(t, blobs, 20, 10, seqs(11, 20))
}

func TestNames(t *testing.T) {
	want := segment{number: 77, after: 5, through: 1 << 40, written: 1_800_000_000, bytes: 3}
	blobs := InDirectory(t.TempDir())
	for _, name := range []string{want.name(), want.name() + ".tmp", "notes"} {
		if err := blobs.Put(t.Context(), name, []byte("abc")); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := read(t.Context(), blobs); err != nil || !reflect.DeepEqual(got.segments, []segment{want}) {
		t.Errorf("%+v, %v, want %+v", got, err, want)
	}
}
