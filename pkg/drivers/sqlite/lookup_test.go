package sqlite

import (
	"bytes"
	"errors"
	"slices"
	"sync"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// valueOf returns the value of record seq. Some values need overflow pages.
func valueOf(seq int64) []byte {
	sizes := []int{0, 1, 30, 1000, pageSize - 35, 5000, 40_000}
	return bytes.Repeat([]byte{byte(seq), byte(seq >> 8)}, sizes[seq%int64(len(sizes))]/2)
}

// TestPages: after a checkpoint, values are found in the file. They stay correct while
// rows are appended and deleted, pages are moved, and checkpoints write.
func TestPages(t *testing.T) {
	t.Parallel()
	l := mustOpen(t, t.TempDir())
	defer l.Close()
	const each = 50
	batches := int64(tier.Cases(60, 12))
	appendOne := func(position int64) {
		b := eventlog.Batch{ID: eventlog.NewBatchID(), Base: eventlog.Position(position)}
		for i := range int64(each) {
			seq := position*each + i + 1
			b.Records = append(b.Records, eventlog.Record{
				Kind: eventlog.KindPut, Seq: seq, Position: b.Position(), Key: []byte("k"), Value: valueOf(seq),
				Revision: eventlog.Revision{Main: position + 2, Sub: i}, CreateRevision: 1, Version: seq,
			})
		}
		if err := l.Append(t.Context(), &b); err != nil {
			t.Fatal(err)
		}
	}
	found := func(seqs ...int64) int {
		f := fetch{seqs: seqs, values: make([][]byte, len(seqs))}
		for i := range seqs {
			f.order = append(f.order, i)
		}
		f.order = l.pages.Values(seqs, f.order, f.values, nil)
		for i, seq := range seqs {
			if !slices.Contains(f.order, i) && !bytes.Equal(f.values[i], valueOf(seq)) {
				t.Errorf("record %d has %d bytes, want %d", seq, len(f.values[i]), len(valueOf(seq)))
			}
		}
		return len(seqs) - len(f.order)
	}
	var all []int64
	for position := range batches / 2 {
		appendOne(position)
	}
	for seq := range batches / 2 * each {
		all = append(all, seq+1)
	}
	if err := l.Checkpoint(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n := found(all...); n != len(all) {
		t.Errorf("%d of %d values are found in the file", n, len(all))
	}
	appendOne(batches / 2)
	if n := found(7, 7, batches/2*each+1); n != 2 {
		t.Errorf("%d values are found, want those of the two that are not in the WAL only", n)
	}

	done := make(chan struct{})
	var readers sync.WaitGroup
	random := testaid.NewRandom(t)
	for range 2 {
		random := testaid.Seeded(random.Uint64())
		readers.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
				}
				seqs := make([]int64, 40)
				for i := range seqs {
					seqs[i] = 1 + random.Int64N(batches/2*each)
				}
				slices.Sort(seqs)
				found(seqs...)
			}
		})
	}
	for position := batches/2 + 1; position < batches; position++ {
		appendOne(position)
		l.writerDo(t, func() { l.head.compaction = l.head.seq }) // as if the newest record were a compaction
		var gone []int64
		for range 40 {
			gone = append(gone, 1+random.Int64N(batches/2*each))
		}
		if err := l.Compact(t.Context(), gone); err != nil {
			t.Fatal(err)
		}
		if err := l.Checkpoint(t.Context()); err != nil && !errors.Is(err, eventlog.ErrClosed) {
			t.Fatal(err)
		}
	}
	close(done)
	readers.Wait()
}
