package store

import (
	"context"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/auth/rolemark"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/history/pack"
)

// Raise adds jump to the higher of the current revision and lost, a revision that clients have seen on other
// data. It also compacts, so that they list again. It does nothing if the data was already raised above lost.
func (s *Store) Raise(ctx context.Context, lost, jump int64) error {
	return s.submit(ctx, 0, func(ev *evaluation) (err error) {
		if bump.IsRestore(lost, ev.state.revision) {
			return nil
		}
		if err := ev.checkNotCorrupt(); err != nil {
			return err
		}
		if ev.main, err = bump.Add(max(lost, ev.state.revision), jump); err != nil {
			return err
		}
		ev.applyPut(&pb.PutRequest{Key: []byte(bump.Key)})
		ev.begin()
		ev.applyDelete(&pb.DeleteRangeRequest{Key: []byte(bump.Key)})
		return ev.compact(ev.state.revision)
	})
}

// endsGap reports whether r is the first record of a Raise from the revision reached.
func endsGap(r *eventlog.Record, reached int64) bool {
	return r.Revision.Main > reached+1 && string(r.Key) == bump.Key
}

// gapsIn returns the gaps that Raise has left among the records that follow a state.
func gapsIn(records []eventlog.Record, before *state) (gaps []pack.Gap) {
	reached, at := before.revision, before.time
	for i := range records {
		r := &records[i]
		if endsGap(r, reached) {
			gaps = append(gaps, pack.Gap{After: reached, Until: r.Revision.Main, Began: at, Ended: max(at, r.Time)})
		}
		reached, at = max(reached, r.Revision.Main), max(at, r.Time)
	}
	return gaps
}

// Skipped returns the revisions that a power cut or a failover has made the data skip, as far as the log showed
// them when it was opened. Repairs and restores do not count.
func (s *Store) Skipped() []pack.Gap {
	return slices.DeleteFunc(slices.Clone(s.jumps), func(g pack.Gap) bool { return bump.IsRestore(g.After, g.Until) })
}

// LastWrite returns when the newest revision was written, in whole seconds. It is zero if that is unknown.
func (s *Store) LastWrite() time.Time {
	if at := s.current().time; at > 0 {
		return time.Unix(at, 0)
	}
	return time.Time{}
}

// ChangedSince returns the number of clients' current keys that were written after a revision.
func (s *Store) ChangedSince(revision int64) (keys int) {
	s.current().ascend(span{unbounded: true}, revision, func(e *entry) bool {
		own := strings.HasPrefix(e.key, rolemark.Reserved) || strings.HasPrefix(e.key, ".keelson/")
		if e.last.main > revision && !e.last.tombstone() && !own {
			keys++
		}
		return true
	})
	return keys
}
