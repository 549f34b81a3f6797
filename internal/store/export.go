package store

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
)

// Export is the data of one state, as a snapshot.Source. It takes 16 bytes of memory
// for each version.
type Export struct {
	scan     eventlog.Scan
	values   *values
	state    mvcc.State
	newest   int64      // main revision of the newest version
	versions []exported // in order of seq
}

// exported is a version: its record, and its size in etcd's encoding.
type exported struct {
	seq       int64
	size      int32
	tombstone bool
}

// Export returns the present data. Writes continue, but what compactions free stays in the
// log until the source is closed.
func (s *Store) Export(ctx context.Context) (*Export, error) {
	scan, st, err := s.scan(ctx)
	if err != nil {
		return nil, err
	}
	return s.newExport(scan, st), nil
}

// ExportSince is Export as if no compaction had followed the one at revision, provided that the index still has all that the later
// ones free. A store that has never run has it unless the log has deleted some of it.
func (s *Store) ExportSince(ctx context.Context, revision int64) (*Export, error) {
	scan, st, err := s.scan(ctx)
	if err != nil {
		return nil, err
	}
	earlier := *st
	if revision < st.compacted && st.intact(revision, nil) { // not across a gap, which only the history can mark
		earlier.compacted = revision
	}
	return s.newExport(scan, &earlier), nil
}

func (s *Store) newExport(scan eventlog.Scan, st *state) *Export {
	e := &Export{scan: scan, values: s.values, state: mvcc.State{Revision: st.revision, Compacted: max(st.compacted, 0), Auth: st.auth}}
	st.leases.Ascend("", func(g grant) bool {
		e.state.Leases = append(e.state.Leases, mvcc.Lease{ID: g.lease.id(), TTL: g.ttl})
		return true
	})
	for _, a := range st.alarms {
		e.state.Alarms = append(e.state.Alarms, mvcc.Alarm{Member: a.member, Alarm: a.alarm})
	}
	e.list(st)
	return e
}

// scan opens a scan of the log, and returns the state whose records the scan shows.
func (s *Store) scan(ctx context.Context) (scan eventlog.Scan, st *state, err error) {
	scan, err = s.log.Scan(ctx, func(head eventlog.Position) (int64, error) {
		if err := s.waitApplied(ctx, head, 0, &s.timeout); err != nil {
			return 0, err
		}
		st = s.current()
		return st.seq, nil
	})
	if err != nil {
		return nil, nil, fromLogError(err)
	}
	return scan, st, nil
}

// list notes the versions of st, without those that are compacted and still in the
// index.
func (e *Export) list(st *state) {
	e.versions = make([]exported, 0, st.keys.Count())
	st.ascend(span{unbounded: true}, 0, func(entry *entry) bool {
		for i := 0; i <= len(entry.older); i++ {
			if !entry.kept(i, st.compacted) {
				continue
			}
			ref := revisionRef{entry, i}
			v, record := ref.version(), ref.record()
			bytes := int(max(v.size, 0))
			e.versions = append(e.versions, exported{v.seq, int32(mvcc.SizeKeyValue(&record, bytes)), v.tombstone()})
			e.state.Bytes += int64(len(entry.key) + bytes)
			e.newest = max(e.newest, v.main)
		}
		return true
	})
	slices.SortFunc(e.versions, func(a, b exported) int { return cmp.Compare(a.seq, b.seq) })
	e.state.Records = int64(len(e.versions))
}

// Sizes implements etcdfile.Sized.
func (e *Export) Sizes() (newest int64, each iter.Seq2[int, int]) {
	return e.newest, func(yield func(int, int) bool) {
		for _, v := range e.versions {
			if !yield(mvcc.SizeRevision(v.tombstone), int(v.size)) {
				return
			}
		}
	}
}

// State implements snapshot.Source.
func (e *Export) State() mvcc.State { return e.state }

// Records implements snapshot.Source. It fails if the log and the index have different
// versions, except for compacted ones that are not deleted yet.
func (e *Export) Records(ctx context.Context, fn func(*eventlog.Record) error) error {
	wanted := e.versions
	var refused error
	err := e.scan.Records(ctx, func(records []eventlog.Record) error {
		for i := range records {
			r := &records[i]
			event := r.Kind == eventlog.KindPut || r.Kind == eventlog.KindDelete
			switch {
			case len(wanted) > 0 && wanted[0].seq < r.Seq || len(wanted) > 0 && wanted[0].seq == r.Seq && !event:
				return errMissingRecord(wanted[0].seq)
			case !event:
				continue
			case len(wanted) > 0 && wanted[0].seq == r.Seq:
				wanted = wanted[1:]
			case r.Revision.Main > e.state.Compacted:
				return fmt.Errorf("%w: record %d of revision %v is in the log, but not in the index", eventlog.ErrCorrupt, r.Seq, r.Revision)
			default:
				continue
			}
			r.Seq, r.Position = 0, 0
			if refused = fn(r); refused != nil {
				return refused
			}
		}
		return nil
	})
	switch {
	case refused != nil:
		return refused
	case err != nil:
		e.values.noteFailedScan(ctx, err, func(yield func(int64) bool) {
			for _, v := range wanted {
				if !yield(v.seq) {
					return
				}
			}
		})
		return fromLogError(err)
	case len(wanted) > 0:
		return errMissingRecord(wanted[0].seq)
	}
	return nil
}

func errMissingRecord(seq int64) error {
	return fmt.Errorf("%w: record %d is in the index, but not in the log", eventlog.ErrCorrupt, seq)
}

// Close implements snapshot.Source.
func (e *Export) Close() error { return e.scan.Close() }
