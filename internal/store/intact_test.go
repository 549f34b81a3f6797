package store

import (
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/history/historytest"
	"github.com/keelson-io/keelson/internal/testaid"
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

			f = open(t, disk, keeping())
			past, err := historytest.Read(t.Context(), f)
			must(nil, err)
			if past.Oldest != c.oldest {
				t.Errorf("the history begins at revision %d, want %d", past.Oldest, c.oldest)
			}
		})
	}
}

// TestLoadBeforeFirstSegment: the history begins before all compactions that have deleted nothing,
// as after a crash or a failover that came before its first segment.
func TestLoadBeforeFirstSegment(t *testing.T) {
	put := func(revision int64, key string, created, version int64) eventlog.Record {
		at := eventlog.Revision{Main: revision}
		return eventlog.Record{Kind: eventlog.KindPut, Revision: at, Key: []byte(key), CreateRevision: created, Version: version}
	}
	mark := func(revision int64) eventlog.Record {
		return eventlog.Record{Kind: eventlog.KindCompact, Revision: eventlog.Revision{Main: revision}}
	}
	a2, a3, a4, b3, failover := put(2, "a", 2, 1), put(3, "a", 2, 2), put(4, "a", 2, 3), put(3, "b", 3, 1), mark(1_000_000)
	// The key c shares its revisions with other keys, so the index cannot show its loss.
	c2 := put(2, "c", 2, 1)
	c2.Revision.Sub = 1
	c3 := eventlog.Record{Kind: eventlog.KindDelete, Revision: eventlog.Revision{Main: 3, Sub: 1}, Key: c2.Key}
	for name, c := range map[string]struct {
		records []eventlog.Record
		deleted []int64 // seqs
		oldest  int64
	}{
		"nothing to free":             {[]eventlog.Record{a2, b3, mark(3)}, nil, 0},
		"unfinished":                  {[]eventlog.Record{a2, a3, mark(3)}, nil, 0},
		"finished":                    {[]eventlog.Record{a2, a3, mark(3)}, []int64{1}, 3},
		"finished without a trace":    {[]eventlog.Record{a2, c2, b3, c3, put(4, "d", 4, 1), mark(4)}, []int64{2, 4}, 4},
		"unfinished, then a failover": {[]eventlog.Record{a2, a3, mark(3), failover}, nil, 0},
		"finished, then a failover":   {[]eventlog.Record{a2, a3, mark(3), failover}, []int64{1}, 3},
		"finished, then unfinished":   {[]eventlog.Record{a2, a3, mark(3), a4, mark(4)}, []int64{1}, 3},
		"both have deleted versions":  {[]eventlog.Record{a2, a3, mark(3), a4, mark(4)}, []int64{1, 2}, 4},
	} {
		t.Run(name, func(t *testing.T) {
			disk := new(memlog.Disk)
			log := disk.Open(nil)
			for i := range c.records {
				c.records[i].Seq, c.records[i].Position = int64(i+1), 1
			}
			testaid.Must(t, log.Append(t.Context(), &eventlog.Batch{ID: eventlog.NewBatchID(), Records: c.records}))
			testaid.Must(t, log.Compact(t.Context(), c.deleted))

			history := archive.New(newBlobs(), archive.Options{Retention: time.Hour, MaxBytes: 1 << 30, Logger: testaid.NoLog()})
			f := open(t, disk, Options{Archive: history})
			past, err := historytest.Read(t.Context(), f)
			testaid.Must(t, err)
			if past.Oldest != c.oldest {
				t.Errorf("the history begins at revision %d, want %d", past.Oldest, c.oldest)
			}
		})
	}
}
