package store

import (
	"context"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/pack"
)

// QueryHistory calls fn with the index of all versions, for keelson's own History service. There is no fence.
func (s *Store) QueryHistory(ctx context.Context, fn func(*pack.History) error) error {
	st := s.current()
	if err := st.check(ctx); err != nil {
		return err
	}
	kept, err := s.archived(ctx, st)
	if err != nil {
		return err
	}
	h := &pack.History{
		Current: st.revision, Compacted: max(st.compacted, 0), Oldest: max(st.compacted, 0),
		Packs: func(int64) ([]*pack.Pack, error) { return nil, nil },
		Log:   st.listVersions,
		Read: func(seqs []int64) (all []eventlog.Record, err error) {
			err = s.readVersions(ctx, seqs, func(records []eventlog.Record) error {
				all = append(all, records...)
				return nil
			})
			return all, err
		},
	}
	if kept == nil {
		return fn(h)
	}
	packs, done := kept.OpenPacks(ctx)
	defer done()
	h.Packs, h.Oldest, h.Gaps = packs, max(kept.Oldest(), 0), kept.Gaps()
	err = fn(h)
	s.opt.Archive.Damaged(ctx, err)
	return err
}

// listVersions implements pack.History.Log.
func (st *state) listVersions(ranges pack.Ranges) pack.Keys {
	return func(yield func(string, []pack.Version) bool) {
		var versions []pack.Version
		for more := true; more && len(ranges) > 0; ranges = ranges[1:] {
			st.ascend(span{from: ranges[0].From, to: ranges[0].End, unbounded: ranges[0].End == ""}, 0, func(e *entry) bool {
				versions = versions[:0]
				for i := range len(e.older) + 1 {
					if v := (revisionRef{e, i}).version(); e.kept(i, st.compacted) {
						versions = append(versions, pack.Version{
							Ref: v.seq, Revision: v.main, Last: v.main, Time: v.time, Size: max(v.size, 0),
							Flags: pack.Deleted.If(v.tombstone()) | pack.Created.If(v.create == v.main),
						})
					}
				}
				more = len(versions) == 0 || yield(e.key, versions)
				return more
			})
		}
	}
}
