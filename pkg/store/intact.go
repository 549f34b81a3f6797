package store

import "github.com/keelson-io/keelson/pkg/archive"

// opened describes a state that was just loaded, and not trimmed yet, to the archive.
func (st *state) opened() archive.Opened {
	loaded := *st
	return archive.Opened{Revision: st.revision, Compacted: st.compacted, Done: st.trimmed(), Intact: loaded.intact}
}

// intact reports whether the index still has all that a compaction at revision since would have
// left: every later revision, and the version that each of them replaced.
func (st *state) intact(since int64) bool {
	revisions, whole := make(map[int64]bool), true
	st.ascend(newSpan([]byte{0}, []byte{0}), 0, func(e *entry) bool {
		var before *version
		for i := 0; i <= len(e.older) && whole; i++ {
			v := &e.last
			if i < len(e.older) {
				v = &e.older[i]
			}
			if v.main > since && v.main <= st.compacted {
				revisions[v.main] = true
				replaces := v.tombstone() || v.version > 1
				whole = !replaces || before != nil && !before.tombstone() && (v.tombstone() || before.version == v.version-1)
			}
			before = v
		}
		return whole
	})
	return whole && int64(len(revisions)) >= st.compacted-max(since, 1) // revision 1 has no record
}
