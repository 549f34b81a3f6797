package archive

import (
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/testaid"
)

// backfill copies from another archive, whose connection fails after some segments.
func backfill(t *testing.T, to, from *Archive, compacted int64, segments int) error {
	t.Helper()
	offer, err := from.Offer(t.Context(), compacted)
	testaid.Must(t, err)
	if wanted, err := to.Wants(t.Context(), offer); !wanted {
		return err
	}
	return to.Backfill(t.Context(), offer, func(name string, size int64) ([]byte, error) {
		if segments == 0 {
			return nil, io.ErrUnexpectedEOF
		}
		segments--
		return from.ReadOffered(t.Context(), name, 0, size)
	})
}

// TestBackfillResumes: a node has received the leader's database, and restarts at each point of the copy.
func TestBackfillResumes(t *testing.T) {
	peer, _ := start(t, InDirectory(t.TempDir()), options(), 0)
	for revision := int64(10); revision <= 40; revision += 10 {
		compact(t, peer, revision)
	}
	for copied, oldest := range []int64{30, 30, 20, 10} {
		blobs := InDirectory(t.TempDir())
		a, _ := start(t, blobs, options(), 0)
		compact(t, a, 10)
		a, _ = start(t, blobs, options(), 30)
		if err := backfill(t, a, peer, 40, copied); !errors.Is(err, errOutOfStep) {
			t.Fatalf("behind the peer: %v", err)
		}
		compact(t, a, 40)
		if err := backfill(t, a, peer, 40, copied); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Fatalf("interrupted: %v", err)
		}
		a, _ = start(t, blobs, options(), 40)
		begins(t, a, 40, oldest)
		testaid.Must(t, backfill(t, a, peer, 40, -1))
		if oldest, found := show(t, blobs, 40); oldest != 0 || !slices.Equal(slices.Compact(found), seqs(1, 40)) || a.Stats().Gap {
			t.Errorf("after %d segments: from revision %d: %v, %+v", copied, oldest, found, a.Stats())
		}
	}
}

// TestLackOutlivesNodes: the knowledge that versions are missing passes from node to node, until they would have expired.
func TestLackOutlivesNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, _ := start(t, InDirectory(t.TempDir()), options(), 0)
		compact(t, first, 10)
		last := first
		for range 2 {
			blobs := InDirectory(t.TempDir())
			a, _ := start(t, blobs, options(), 10)
			a.Finish(t.Context(), 10)
			_ = backfill(t, a, last, 10, 0)
			last, _ = start(t, blobs, options(), 10)
			if !last.Stats().Gap {
				t.Fatal("the lack is not reported")
			}
		}
		time.Sleep(59 * time.Minute)
		_ = last.tidy(t.Context())
		if err := backfill(t, last, first, 10, 0); err != nil || last.Stats().Gap || len(stored(t, last.blobs).lacks) > 0 {
			t.Errorf("at the end of the retention: %v, %+v", err, last.Stats())
		}
	})
}

func TestBackfillKeepsPurges(t *testing.T) {
	peer, _ := start(t, InDirectory(t.TempDir()), options(), 0)
	compact(t, peer, 10)
	a, _ := start(t, InDirectory(t.TempDir()), options(), 10)
	a.Finish(t.Context(), 10)
	testaid.Must(t, a.Purge(t.Context(), purge.List{{Ranges: pack.Everything, Revision: 5}}))
	testaid.Must(t, backfill(t, a, peer, 10, -1))
	begins(t, a, 10, 0)
	unmasked, err := NewView(t.Context(), a.blobs, 10)
	testaid.Must(t, err)
	testaid.Must(t, unmasked.Records(t.Context(), func(r *eventlog.Record) error {
		if (string(r.Value) == pack.PurgedValue) != (r.Revision.Main <= 5) {
			t.Errorf("revision %d is stored as %q", r.Revision.Main, r.Value)
		}
		return nil
	}))
}

// TestBackfillAfterCut: a node has lost the start of its chain, and has fewer free numbers than the peer has segments.
func TestBackfillAfterCut(t *testing.T) {
	for _, damaged := range []bool{false, true} {
		blobs := InDirectory(t.TempDir())
		peer, _ := start(t, InDirectory(t.TempDir()), options(), 0)
		a, _ := start(t, blobs, options(), 0)
		for revision := int64(10); revision <= 40; revision += 10 {
			compact(t, peer, revision)
			compact(t, a, revision)
		}
		if first := stored(t, blobs).segments[0]; damaged {
			a.Damaged(t.Context(), &DamagedError{first, eventlog.ErrCorrupt})
		} else {
			testaid.Must(t, blobs.Delete(t.Context(), first.name()))
		}
		if err := backfill(t, a, peer, 40, 0); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Fatalf("interrupted: %v", err)
		}
		a, _ = start(t, blobs, options(), 40)
		begins(t, a, 40, 10)
		testaid.Must(t, backfill(t, a, peer, 40, -1))
		if oldest, found := show(t, blobs, 40); oldest != 0 || !slices.Equal(slices.Compact(found), seqs(1, 40)) || a.Stats().Gap {
			t.Errorf("damaged %t: from revision %d: %v, %+v", damaged, oldest, found, a.Stats())
		}
	}
}
