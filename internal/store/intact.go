package store

import (
	"context"
	"errors"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/history/pack"
)

// loader applies the records of a log to a state, and notes where the revision was raised.
type loader struct {
	*state
	jumps   []pack.Gap
	earlier []int64 // former compact revisions whose versions may all be left, in order
	sparse  bool    // any records are missing
	deleted bool    // records are missing since the last one with a revision
}

func (l *loader) load(r *eventlog.Record) error {
	l.deleted = l.deleted || r.Seq != l.seq+1
	l.sparse = l.sparse || l.deleted
	reached, next := max(l.revision, l.compacted), r.Revision.Main
	// A repair deletes damaged keys at the new revision, before its compaction.
	raises := r.Kind == eventlog.KindCompact && next > reached || r.Kind == eventlog.KindDelete && next-reached >= bump.Restore
	if (raises || endsGap(r, reached)) && !l.deleted && reached > 1 {
		l.jumps = append(l.jumps, pack.Gap{After: reached, Until: next, Began: l.time})
	}
	// If records are missing before the first compaction, an ordinary compaction has begun to delete.
	if r.Kind == eventlog.KindCompact && (l.compactSeq != 0 || !l.sparse || l.jumps != nil) {
		l.earlier = append(l.earlier, max(l.compacted, 0))
	}
	l.deleted = l.deleted && next == 0
	return l.apply(r)
}

// opened describes a state that was just loaded, and not trimmed yet, to the archive.
func (l *loader) opened(editor archive.Editor) archive.Opened {
	st := *l.state
	return archive.Opened{
		Revision: st.revision, Compacted: st.compacted, Done: st.trimmed(), Jumps: l.jumps, Previous: l.previous(), Editor: editor,
		Intact: func(since int64) bool { return st.intact(since, l.jumps) },
	}
}

// previous returns the oldest compact revision since which the log has deleted no version.
func (l *loader) previous() int64 {
	for _, revision := range l.earlier {
		if l.intact(revision, l.jumps) {
			return revision
		}
	}
	return max(l.compacted, 0)
}

// intact reports whether the index still has all that a compaction at revision since would have
// left: every later revision outside the jumps, and the version that each of them replaced.
func (st *state) intact(since int64, jumps []pack.Gap) bool {
	revisions, whole := make(map[int64]bool), true
	st.ascend(newSpan([]byte{0}, []byte{0}), 0, func(e *entry) bool {
		var before *version
		for i := 0; i <= len(e.older) && whole; i++ {
			v := revisionRef{e, i}.version()
			if v.main > since && v.main <= st.compacted {
				revisions[v.main] = true
				replaces := v.tombstone() || v.version > 1
				whole = !replaces || before != nil && !before.tombstone() && (v.tombstone() || before.version == v.version-1)
			}
			before = v
		}
		return whole
	})
	expected := st.compacted - max(since, 1) // revision 1 has no record
	for _, g := range jumps {
		if g.After >= since && g.Until <= st.compacted {
			expected -= g.Until - g.After
			delete(revisions, g.Until)
		}
	}
	return whole && int64(len(revisions)) >= expected
}

// Oldest returns the revision and time of the oldest version of any key that the log has. The
// revision is 0 if there is none, and the time is zero if it was not recorded. There is no fence.
func (s *Store) Oldest(ctx context.Context) (revision int64, at time.Time, err error) {
	var oldest version
	s.current().ascend(newSpan([]byte{0}, []byte{0}), 0, func(e *entry) bool {
		if v := (revisionRef{e, 0}).version(); oldest.seq == 0 || v.seq < oldest.seq {
			oldest = *v
		}
		return true
	})
	if oldest.seq == 0 {
		return 0, at, nil
	}
	records, _, err := s.log.Records(ctx, []int64{oldest.seq})
	switch {
	case errors.Is(err, eventlog.ErrCorrupt): // reads of the key report it
	case err != nil:
		return 0, at, fromLogError(err)
	case len(records) == 0:
		return 0, at, ErrCompacted
	case records[0].Time != 0:
		at = time.Unix(records[0].Time, 0)
	}
	return oldest.main, at, nil
}
