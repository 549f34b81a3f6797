package past

import (
	"context"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/history/historypb"
)

// reportUnkept calls sel.Unkept for the revisions of q.
func (r *queryReader) reportUnkept(ctx context.Context, sel Selection, q *historypb.Query) error {
	if sel.Unkept == nil {
		return nil
	}
	q.Unkept, q.Oldest = true, r.oldest
	q.KeysOnly = true // an earlier release answers the rest of q
	return r.stream(ctx, sel.Ranges, q, func(v *Version) error {
		if v.Tally != nil {
			sel.Unkept(string(v.Key), r.compacted)
		}
		return nil
	})
}

// unkept is a directory whose keys are unknown from one revision until before another.
type unkept struct {
	directory    string
	from, before int64
}

// everything selects all keys of r, and adds its unkept directories to a list.
func everything(r Reader, list *[]unkept) Selection {
	_, oldest := r.Revisions()
	sel := In(Prefix(""))
	sel.Unkept = func(directory string, before int64) { *list = append(*list, unkept{directory, oldest, before}) }
	return sel
}

// extendUnkept adds the directories of an older part with these revisions, before c.compacted is lowered.
func (c *indexedReader) extendUnkept(older []unkept, compacted, newest int64) {
	for i, u := range c.unkept {
		if newest >= u.from { // a join drops the heartbeats that it cannot follow to their end
			c.unkept[i].from = min(u.from, compacted)
		}
	}
	for _, u := range older {
		u.before = min(u.before, c.compacted)
		c.unkept = append(c.unkept, u)
	}
}

func (c *indexedReader) reportUnkept(sel Selection, first, last int64) {
	for _, u := range c.unkept {
		touches := func(r Range) bool { return r.Has([]byte(u.directory)) || strings.HasPrefix(r.From, u.directory) }
		if sel.Unkept != nil && u.from <= last && first < u.before && slices.ContainsFunc(sel.Ranges, touches) {
			sel.Unkept(u.directory, u.before)
		}
	}
}
