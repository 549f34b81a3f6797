package archive

import (
	"context"
	"slices"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/testaid"
)

// remaining is a log with these records.
type remaining []eventlog.Record

func (l remaining) Records(_ context.Context, seqs []int64) ([]eventlog.Record, []int64, error) {
	return slices.DeleteFunc(slices.Clone(l), func(r eventlog.Record) bool { return !slices.Contains(seqs, r.Seq) }), nil, nil
}

// TestEventsAreCountedOnce: the second server gets the lock when the first has deleted the put, but not yet the tombstone.
func TestEventsAreCountedOnce(t *testing.T) {
	for key, freed := range map[string]Freed{
		"/registry/events/a/b": {Compacted: 3, Complete: true, Noise: seqs(1, 2)},
		"/tenant/events/a/b":   {Compacted: 3, Complete: true, Seqs: seqs(1, 2)},
	} {
		log := remaining{
			{Seq: 1, Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: 1}, Key: []byte(key), Value: []byte("k8s\x00\n\x0b\n\x02v1\x12\x05Event")},
			{Seq: 2, Kind: eventlog.KindDelete, Revision: eventlog.Revision{Main: 2}, Key: []byte(key)},
		}
		ctx, blobs, opt := t.Context(), InDirectory(t.TempDir()), options()
		opt.Shared = true
		servers := []*Archive{New(blobs, opt), New(blobs, opt), New(blobs, opt)}
		for _, a := range servers {
			a.Begin(ctx, 3, -1, true)
		}
		for i, a := range servers {
			a.Save(ctx, log[i:], freed)()
		}
		expect(t, blobs, 3, 0, nil)
		view, err := NewView(ctx, blobs, 3)
		testaid.Must(t, err)
		open := view.OpenPacks(ctx)
		packs, err := open(0)
		testaid.Must(t, err)
		var count int64
		for _, p := range packs {
			testaid.Must(t, p.Tallies(func(tally pack.Tally) { count += tally.Count }))
		}
		if count != 2 {
			t.Errorf("%s: %d writes are counted, want 2", key, count)
		}
	}
}
