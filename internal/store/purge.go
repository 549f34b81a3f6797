package store

import (
	"context"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/purge"
)

// Purges returns the purges that are in force, for keelson's own use. There is no fence.
func (s *Store) Purges(ctx context.Context) (purge.List, error) {
	resp, err := s.Range(auth.Internal(ctx), purge.ListRecords())
	fits := func(p purge.Purge) bool { return s.current().fits(p) }
	return s.purges.Update(purge.DecodeAll(resp.GetKvs()...), fits), err
}

// fits reports whether p can have been recorded in this data: it follows a compaction, and covers no current version.
func (st *state) fits(p purge.Purge) bool {
	ok := p.Recorded <= st.revision && p.Revision <= st.compacted
	for _, r := range p.Ranges {
		st.ascend(span{from: r.From, to: r.End, unbounded: r.End == ""}, 0, func(e *entry) bool {
			covered := !e.last.tombstone() && purge.List{p}.Covers(e.key, e.last.main)
			ok = ok && !covered
			return ok
		})
	}
	return ok
}
