package purger

import (
	"context"
	"maps"
	"slices"

	"github.com/keelson-io/keelson/internal/backup/copies"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/purge"
)

// searchCopies rewrites the copies that restores have set aside, and notes all places that may still have purged values.
func (p *Purger) searchCopies(ctx context.Context, purges purge.List) {
	left := copies.Purge(ctx, p.copiesDir(), purges, p.done, p.lookUp)
	if len(purges) > 0 {
		p.server.AddPredecessors(ctx, left, purges)
		backups := copies.Backups{Purges: purges, LookUp: p.lookUp, Series: p.server.Backups.ClassifySeries, Replaced: p.replaced}
		backups.Renew = p.server.Backups.RequestSnapshot
		backups.Snapshots, backups.Log = p.server.Backups.Stores()
		inBackups := backups.Find(ctx)
		p.state.Expiring = slices.Sorted(maps.Keys(inBackups))
		maps.Copy(left, inBackups)
	}
	p.state.Copies, p.state.Advice, p.state.Blocks = make(map[string]string), make(map[string]string), make(map[string][]int64)
	for place, remains := range left {
		p.state.Copies[place], p.state.Advice[place] = remains.Reason, remains.Advice
		for _, of := range remains.Of {
			p.state.Blocks[place] = append(p.state.Blocks[place], of.Recorded)
		}
	}
}

// replaced returns a revision from which on no value of a purge was current. That is the last change to its keys,
// unless keys may have been deleted before the history begins.
func (p *Purger) replaced(ctx context.Context, of purge.Purge) (revision int64) {
	var oldest int64
	if err := p.store.QueryHistory(ctx, func(h *pack.History) error { oldest = h.Oldest; return nil }); err != nil {
		return of.Revision
	}
	unseen := slices.Clone(of.Ranges)
	err := p.scan(ctx, of.Ranges, func(key string, versions []pack.Version) {
		versions = slices.DeleteFunc(slices.Clone(versions), func(v pack.Version) bool { return v.Revision > of.Revision })
		if len(versions) == 0 {
			return
		}
		unseen = slices.DeleteFunc(unseen, func(r pack.Range) bool { return r == pack.Range{From: key, End: key + "\x00"} })
		last := versions[len(versions)-1]
		if len(versions) == 1 && last.Is(pack.Created) {
			revision = max(revision, min(last.Revision, oldest))
		} else {
			revision = max(revision, last.Revision, last.Last)
		}
	})
	if err != nil {
		return of.Revision
	}
	if len(unseen) > 0 {
		revision = max(revision, oldest)
	}
	return min(revision, of.Revision)
}
