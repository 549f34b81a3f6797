package store

import (
	"bytes"
	"context"
	"math"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

func (f *fixture) wantCheckpoint(want []byte) {
	f.t.Helper()
	if got := bytes.TrimRight(f.LeaseCheckpoint(), "\x00"); !bytes.Equal(got, want) {
		f.t.Fatalf("the checkpoint is %q, want %q", got, want)
	}
}

// TestCheckpointStays: the newest checkpoint outlasts compactions and restarts, the earlier ones go, and clients see none of them.
func TestCheckpointStays(t *testing.T) {
	disk := &memlog.Disk{}
	f := open(t, disk, Options{})
	_, err := f.LeaseGrant(t.Context(), math.MinInt64, 60)
	testaid.Must(t, err)
	for _, size := range []int{1, 31, 32, 1000, 5} {
		data := bytes.Repeat([]byte{0xff}, size)
		testaid.Must(t, f.WriteLeaseCheckpoint(t.Context(), data))
		f.compact(f.put("key", "value"))
		testaid.Must(t, f.stop())
		f = open(t, disk, Options{})
		f.wantCheckpoint(data)
	}
	if leases := f.Leases(); len(leases) != 1 || leases[0].TTL != 60 {
		t.Errorf("the leases are %v", leases)
	}
	if got := disk.Records(); got != 4 {
		t.Errorf("%d records are left, want the grant, the key, the compaction and one part", got)
	}
}

// TestCheckpointInPart: an older release deletes the parts like any revoke, the first ones first.
func TestCheckpointInPart(t *testing.T) {
	disk := &memlog.Disk{}
	f := open(t, disk, Options{})
	testaid.Must(t, f.WriteLeaseCheckpoint(t.Context(), bytes.Repeat([]byte{1}, 100)))
	f.compact(f.put("key", "value"))
	testaid.Must(t, f.log.Compact(t.Context(), f.current().checkpoint.seqs[:1]))
	testaid.Must(t, f.stop())
	f = open(t, disk, Options{})
	f.wantCheckpoint(nil)
	f.compact(f.put("key", "value"))
	if got := disk.Records(); got != 2 {
		t.Errorf("%d records are left, want the key and the compaction", got)
	}
}

// TestCheckpointOffer: an offer costs no batch of its own, and never follows a later checkpoint or the end of its term.
func TestCheckpointOffer(t *testing.T) {
	f := open(t, &memlog.Disk{}, Options{})
	if f.OfferLeaseCheckpoint(t.Context(), []byte("first")) || !f.OfferLeaseCheckpoint(t.Context(), []byte("second")) {
		t.Error("only the second offer replaces one")
	}
	f.put("key", "value")
	f.wantCheckpoint([]byte("second"))
	if f.Position() != 1 || f.OfferLeaseCheckpoint(t.Context(), []byte("third")) {
		t.Errorf("the offer did not join the put: the log has %d batches", f.Position())
	}
	testaid.Must(t, f.WriteLeaseCheckpoint(t.Context(), []byte("fourth")))
	f.put("key", "value")
	f.wantCheckpoint([]byte("fourth"))

	term, end := context.WithCancel(t.Context())
	f.OfferLeaseCheckpoint(term, []byte("fifth"))
	end()
	f.put("key", "value")
	f.wantCheckpoint([]byte("fourth"))
}

// TestCheckpointIsSynced: with lazy sync, a renewal must not be acknowledged while a power cut could bring the old checkpoint back.
func TestCheckpointIsSynced(t *testing.T) {
	var synced eventlog.Position
	f := open(t, &memlog.Disk{}, Options{Sync: func(_ context.Context, p eventlog.Position) error {
		synced = p
		return nil
	}})
	testaid.Must(t, f.WriteLeaseCheckpoint(t.Context(), []byte("data")))
	if synced != 1 {
		t.Errorf("position %d is synced, want 1", synced)
	}
}

// TestCheckpointAfterLostWrites: a bump says that writes are lost, and a newer checkpoint may be among them.
func TestCheckpointAfterLostWrites(t *testing.T) {
	disk := &memlog.Disk{}
	f := open(t, disk, Options{})
	testaid.Must(t, f.WriteLeaseCheckpoint(t.Context(), []byte("data")))
	st := f.current()
	testaid.Must(t, f.log.Append(t.Context(), &eventlog.Batch{Base: st.position, Records: []eventlog.Record{{
		Seq: st.seq + 1, Position: st.position + 1, Kind: eventlog.KindPut,
		Key: []byte(bump.Key), Revision: eventlog.Revision{Main: st.revision + bump.Failover},
	}}}))
	testaid.Must(t, f.stop())
	open(t, disk, Options{}).wantCheckpoint(nil)
}
