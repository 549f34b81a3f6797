package archive

import (
	"context"
	"crypto/rand"
	"fmt"
	"runtime"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// randomPods is a log of updates to 500 objects, whose values do not compress.
type randomPods struct{}

func (randomPods) Records(_ context.Context, seqs []int64) (found []eventlog.Record, _ []int64, _ error) {
	for _, seq := range seqs {
		value := make([]byte, 1<<10)
		_, _ = rand.Read(value) // never fails
		found = append(found, eventlog.Record{
			Seq: seq, Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: seq}, Key: fmt.Append(nil, "/registry/pods/a/", seq%500), Value: value,
		})
	}
	return found, nil, nil
}

// TestMemoryOfMerge: segments are not copied whole on their way into a pack. The log's own records count too.
func TestMemoryOfMerge(t *testing.T) {
	const versions, limit = 8000, 10 << 10
	a, _ := start(t, InDirectory(t.TempDir()), options(), 0)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	a.Save(t.Context(), randomPods{}, Freed{Compacted: versions, Seqs: seqs(1, versions), Complete: true})()
	runtime.ReadMemStats(&after)
	if each := (after.TotalAlloc - before.TotalAlloc) / versions; each > limit || !stored(t, a.blobs).newest().packed {
		t.Errorf("a version of 1 KiB allocates %d bytes: %+v", each, stored(t, a.blobs))
	}
}
