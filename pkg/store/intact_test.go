package store

import (
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/archive"
	"github.com/keelson-io/keelson/pkg/eventlog"
	"github.com/keelson-io/keelson/pkg/eventlog/memlog"
)

// TestHistoryOfHalfCompactedLog: a store gets a log in which another server has begun to delete
// what a compaction frees, as a node gets the leader's database. The history continues only if
// no version is gone.
func TestHistoryOfHalfCompactedLog(t *testing.T) {
	for name, c := range map[string]struct {
		deleted []int64 // seqs
		oldest  int64
	}{
		"nothing":                  {nil, 0},
		"a version from before":    {[]int64{2}, 7},
		"a version from meanwhile": {[]int64{4}, 7},
		"a key with its tombstone": {[]int64{5, 6}, 7},
	} {
		t.Run(name, func(t *testing.T) {
			disk, kept := new(memlog.Disk), newBlobs()
			keeping := func() Options {
				return Options{Archive: archive.New(kept, archive.Options{Retention: time.Hour, MaxBytes: 1 << 30, Logger: testaid.NoLog()})}
			}
			must := func(_ any, err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			f := open(t, disk, keeping())
			f.put("a", "1")
			f.put("a", "2")
			must(f.Compact(t.Context(), &pb.CompactionRequest{Revision: 3, Physical: true}))
			must(nil, f.stop())

			log := &dyingLog{disk.Open(nil), make(chan struct{})}
			f = openOn(t, disk, log, Options{})
			f.put("a", "3")
			f.put("gone", "precious")
			must(f.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: []byte("gone")}))
			f.put("a", "4")
			must(f.Compact(t.Context(), &pb.CompactionRequest{Revision: 7}))
			<-log.died
			must(nil, log.Log.Compact(t.Context(), c.deleted))
			must(nil, f.stop())

			var past Past
			f = open(t, disk, keeping())
			must(nil, f.Versions(t.Context(), nil, func(p Past) error { past = p; return nil }, func([]eventlog.Record) error { return nil }))
			if past.Oldest != c.oldest {
				t.Errorf("the history begins at revision %d, want %d", past.Oldest, c.oldest)
			}
		})
	}
}
