package check

import (
	"context"
	"maps"
	"slices"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/pack"
)

// A compaction deletes the records of a key or a lease from the oldest to the newest, so an interrupted one leaves no hole
// among them. A failover that takes back a deletion does. If the hole is at the end, as when the tombstone is gone, the rows
// look sound, and only the history can tell.

// leftover reports whether a compaction can have deleted a record between two that do not follow each other.
func (ix *index) leftover(earlier, later int64) bool {
	return ix.Shared && earlier < ix.records.counted.Floor && earlier+1 < later
}

// keepOld hands the keys that may have come back over to the report. The index cannot be used afterwards.
func (ix *index) keepOld() {
	if !ix.Shared {
		return // after a repair or a rollback, a data directory's history can have writes that its log never had
	}
	maps.DeleteFunc(ix.keys, func(_ string, k key) bool { return k.deleted || k.doubtful || k.seq >= ix.records.counted.Floor })
	ix.old = ix.keys
}

// History has the versions that compactions have deleted. It is an archive.View.
type History interface {
	Records(ctx context.Context, fn func(*eventlog.Record) error) error
	Gaps() []pack.Gap
}

// outdates reports whether a record of the history proves that the live version of its key, at revision live, was replaced.
// A record after the compact revision may be newer than the rows, and one in a gap may have been discarded.
func outdates(r *eventlog.Record, live, compacted int64, gaps []pack.Gap) bool {
	isChange := r.Kind == eventlog.KindPut || r.Kind == eventlog.KindDelete
	at := r.Revision.Main
	return isChange && live < at && at <= compacted && !slices.ContainsFunc(gaps, func(g pack.Gap) bool { return g.Hides(at) })
}

// CompareHistory reads all of h, and adds the keys that are live although h has a later change. The error is that of h.
func (r *Report) CompareHistory(ctx context.Context, h History) error {
	changed, gaps := make(map[string]int64), h.Gaps()
	err := h.Records(ctx, func(record *eventlog.Record) error {
		if k, ok := r.old[string(record.Key)]; ok && outdates(record, k.main, r.Compacted, gaps) {
			changed[string(record.Key)] = max(changed[string(record.Key)], record.Revision.Main)
		}
		return nil
	})
	c := Checker{Report: *r}
	c.Returned = slices.Sorted(maps.Keys(changed))
	for _, name := range c.Returned {
		k := r.old[name]
		c.Found(KindReturned, where(k.seq), "key %q is live at revision %d, but the history has a change of it at revision %d",
			name, k.main, changed[name])
	}
	*r = c.Report
	return err
}
