package store

import (
	"context"
	"fmt"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/archive"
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
	packs := kept.OpenPacks(ctx)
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

// versionsPage is how many records readVersions asks for at once, at most.
const versionsPage = 1000

// readVersions calls fn with pages of the log's records.
func (s *Store) readVersions(ctx context.Context, seqs []int64, fn func([]eventlog.Record) error) error {
	for len(seqs) > 0 {
		page := seqs[:min(len(seqs), versionsPage)]
		records, rest, err := s.log.Records(ctx, page)
		if err != nil {
			return fromLogError(err)
		}
		if len(records) < len(page)-len(rest) {
			return fmt.Errorf("%w: the history was compacted while it was read: try again", ErrCompacted)
		}
		if err := fn(records); err != nil {
			return err
		}
		seqs = seqs[len(page)-len(rest):]
	}
	return nil
}

// archived returns what is kept of what the compactions up to that of st have freed; nil
// without an archive. It waits until the deleter has come so far.
func (s *Store) archived(ctx context.Context, st *state) (*archive.View, error) {
	if s.opt.Archive == nil || !s.opt.Archive.Active() || st.compacted < 0 {
		return nil, nil
	}
	if err := s.deleter.wait(ctx, st.compacted); err != nil {
		return nil, err
	}
	view, err := s.opt.Archive.View(ctx, st.compacted)
	if err != nil {
		return nil, fmt.Errorf("%w: the history cannot be read: %w", ErrUnavailable, err)
	}
	purges, err := s.Purges(ctx)
	view.Mask(purges)
	return view, err
}
