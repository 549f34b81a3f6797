package store

import (
	"slices"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestGrantWithoutRevoke: a grant that a compaction has left behind is deleted by the next one, if its ID is in use again.
func TestGrantWithoutRevoke(t *testing.T) {
	st := newState()
	st = st.edit()
	for _, r := range []eventlog.Record{
		{Seq: 1, Kind: eventlog.KindLeaseGrant, Lease: 7, TTL: 60},
		{Seq: 3, Kind: eventlog.KindLeaseGrant, Lease: 7, TTL: 60},
		{Seq: 4, Kind: eventlog.KindCompact, Revision: eventlog.Revision{Main: 1}},
	} {
		testaid.Must(t, st.apply(&r))
	}
	if freed, _ := st.trim(10); !slices.Equal(freed, []int64{1}) {
		t.Errorf("the compaction frees the records %v", freed)
	}
}
