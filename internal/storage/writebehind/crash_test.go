package writebehind_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/writebehind"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
)

// history is a log that is written to, and what it must contain.
type history struct {
	t       *testing.T
	random  *rand.Rand
	dir     string
	log     *writebehind.Journaled
	batches []eventlog.Batch
}

func begin(t *testing.T, seed uint64) *history {
	h := &history{t: t, random: rand.New(rand.NewPCG(seed, 0)), dir: t.TempDir()}
	h.open()
	return h
}

// open opens the log, and lets batches go to the journal.
func (h *history) open() {
	h.t.Helper()
	h.log = open(h.t, h.dir)
	if _, err := h.log.Load(h.t.Context(), func(*eventlog.Record) error { return nil }); err != nil {
		h.t.Fatalf("Load: %v", err)
	}
	h.log.Hold()
}

// next returns a batch of n puts with values of size bytes.
func (h *history) next(n, size int) *eventlog.Batch {
	b := &eventlog.Batch{Base: eventlog.Position(len(h.batches))}
	b.ID[0] = byte(len(h.batches) + 1)
	seq := int64(0)
	if len(h.batches) > 0 {
		records := h.batches[len(h.batches)-1].Records
		seq = records[len(records)-1].Seq
	}
	for i := range n {
		value := make([]byte, size)
		for j := range value {
			value[j] = byte(h.random.Uint32())
		}
		b.Records = append(b.Records, eventlog.Record{
			Seq: seq + int64(i) + 1, Position: b.Position(), Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: int64(b.Position()) + 1, Sub: int64(i)},
			Key: fmt.Appendf(nil, "key %d", i), Value: value, CreateRevision: 1, Version: 1,
		})
	}
	return b
}

func (h *history) append(n, size int) {
	h.t.Helper()
	b := h.next(n, size)
	if err := h.log.Append(h.t.Context(), b); err != nil {
		h.t.Fatalf("Append: %v", err)
	}
	h.batches = append(h.batches, *b)
}

// flush brings everything to the database.
func (h *history) flush() {
	h.t.Helper()
	if err := h.log.Compact(h.t.Context(), nil); err != nil {
		h.t.Fatalf("Compact: %v", err)
	}
}

// crashed returns a copy of the files, as kill -9 would leave them now.
func (h *history) crashed() string {
	h.t.Helper()
	dir := filepath.Join(h.t.TempDir(), "copy")
	if err := os.CopyFS(dir, os.DirFS(h.dir)); err != nil {
		h.t.Fatal(err)
	}
	return dir
}

// read returns all batches of the log in dir.
func read(t *testing.T, dir string) (batches []eventlog.Batch, err error) {
	t.Helper()
	log, err := sqlite.Open(t.Context(), sqlite.Options{Dir: dir, Logger: testaid.NoLog()})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	head, err := log.Load(t.Context(), func(*eventlog.Record) error { return nil })
	for err == nil && len(batches) < int(head.Position) {
		var more []eventlog.Batch
		more, err = log.Tail(context.Background(), eventlog.Position(len(batches)), 1000)
		batches = append(batches, more...)
	}
	return batches, err
}

func (h *history) check(dir, what string, may *eventlog.Batch) {
	h.t.Helper()
	got, err := read(h.t, dir)
	if err != nil {
		h.t.Fatalf("%s: %v", what, err)
	}
	want := h.batches
	if may != nil && len(got) == len(want)+1 {
		want = append(want[:len(want):len(want)], *may)
	}
	if !reflect.DeepEqual(got, want) {
		h.t.Fatalf("%s: there are %d batches, want %d, or they differ", what, len(got), len(want))
	}
}

// TestPowerCut: whatever sectors of the newest entry a power cut leaves out, every earlier
// batch is there, and the newest one whole or not at all.
func TestPowerCut(t *testing.T) {
	t.Parallel()
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			h := begin(t, seed)
			journaled := 0
			for range 8 {
				for range h.random.IntN(150) { // the file is used again and again
					h.append(1+h.random.IntN(3), h.random.IntN(9000))
				}
				if h.random.IntN(3) == 0 {
					h.flush()
				}
				if h.random.IntN(4) == 0 {
					if err := h.log.Close(); err != nil {
						t.Fatal(err)
					}
					h.open()
					h.append(1, 10)
				}
				// A commit after the copy would free pages of the journal that the copy still needs.
				resume := h.log.Pause()
				before := h.crashed()
				old, err := os.ReadFile(filepath.Join(before, layout.Journal))
				if err != nil {
					t.Fatal(err)
				}
				b := h.next(1, h.random.IntN(9000))
				if err := h.log.Append(t.Context(), b); err != nil {
					t.Fatal(err)
				}
				journaled += h.log.Pending()
				written, err := os.ReadFile(filepath.Join(h.dir, layout.Journal))
				if err != nil {
					t.Fatal(err)
				}
				const sector = 512
				torn := append(old, make([]byte, len(written)-len(old))...)
				for at := 0; at < len(torn); at += sector {
					// The second sector has the receipt. A newer one is written only after its commit
					// is durable, so it cannot exist beside the earlier WAL.
					if h.random.IntN(8) > 0 && at != sector {
						copy(torn[at:at+sector], written[at:])
					}
				}
				if err := os.WriteFile(filepath.Join(before, layout.Journal), torn, 0o600); err != nil {
					t.Fatal(err)
				}
				h.check(before, "after a power cut", b)
				h.batches = append(h.batches, *b)
				h.check(h.crashed(), "after kill -9", nil)
				resume()
			}
			if journaled == 0 {
				t.Error("no batch was in the journal")
			}
			if err := h.log.Close(); err != nil {
				t.Fatal(err)
			}
			h.check(h.dir, "after Close", nil)
		})
	}
}

// TestDamagedJournal: damage to an entry that the database lacks is an error that says what
// to do.
func TestDamagedJournal(t *testing.T) {
	t.Parallel()
	h := begin(t, 1)
	for range 20 {
		h.append(1, 100)
	}
	file, err := os.ReadFile(filepath.Join(h.dir, layout.Journal))
	if err != nil {
		t.Fatal(err)
	}
	for what, c := range map[string]struct {
		offset  int
		refused string
	}{
		"the header":       {3, "the header is damaged"},
		"the salt":         {20, "the header is damaged"},
		"an entry":         {10*4096 + 60, "is damaged"},
		"an entry's start": {10 * 4096, "is damaged"},
		"the newest entry": {20*4096 + 60, "is damaged"},
	} {
		dir := h.crashed()
		damaged := bytes.Clone(file)
		damaged[c.offset] ^= 0x40
		if err := os.WriteFile(filepath.Join(dir, layout.Journal), damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := read(t, dir)
		if !errors.Is(err, eventlog.ErrCorrupt) || !strings.Contains(err.Error(), c.refused) || !strings.Contains(err.Error(), "keelson repair --data-dir="+dir) {
			t.Errorf("%s is damaged: %v", what, err)
		}
	}
}
