package kine

import (
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestEventsAreSpread: no lease gets more keys than one small revision can delete, and each key keeps its TTL.
func TestEventsAreSpread(t *testing.T) {
	src := open(t, newFile(t, createTable, compactRow,
		`WITH RECURSIVE n(i) AS (SELECT 2 UNION ALL SELECT i + 1 FROM n WHERE i < 2401)
			INSERT INTO kine SELECT i, 'event-' || i, 1, 0, 0, 0, 60 + i % 2, 'v', NULL FROM n`,
		`INSERT INTO kine VALUES (2402, 'takes the first spare ID', 1, 0, 0, 0, 9000000001, 'v', NULL)`))
	ttls, keys := map[int64]int64{}, map[int64]int{}
	for _, l := range src.State().Leases {
		ttls[l.ID] = l.TTL
	}
	testaid.Must(t, src.Records(t.Context(), func(r *eventlog.Record) error {
		keys[r.Lease]++
		if want := 60 + r.Revision.Main%2; r.Revision.Main < 2402 && ttls[r.Lease] != want {
			t.Fatalf("%s has a TTL of %d, want %d", r.Key, ttls[r.Lease], want)
		}
		return nil
	}))
	if len(keys) != 7 || len(src.State().Leases) != 7 {
		t.Errorf("the keys of each lease: %v, of the leases %v; want 7 leases", keys, src.State().Leases)
	}
	for id, n := range keys {
		if n > leaseKeys {
			t.Errorf("lease %d has %d keys", id, n)
		}
	}
}
