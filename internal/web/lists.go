package web

import (
	"context"
	"slices"
	"sync"
	"time"
)

// filter selects the rows of a list of changes.
type filter struct {
	feed feed
	query
	gone     bool // only keys that do not exist now
	collapse bool // a deleted namespace or definition stands for its objects
}

// matcher returns the part of a filter that depends only on the key.
func (f filter) matcher() func(Item) bool {
	terms, q := termsOf(f.Text), query{Resource: f.Resource}
	return func(i Item) bool {
		if i.Quiet || f.Namespace != "" && f.Namespace != namespaceOf(i) {
			return false
		}
		_, ok := q.match(terms, &Write{Item: i})
		return ok
	}
}

// rowOf returns the row for a change whose key matches, if there is one. The caller holds x.mu.
func (x *index) rowOf(f filter, c Change) (Change, bool) {
	if feedOf(c.Write) != f.feed {
		return c, false
	}
	if _, exists := x.keys.Get(c.Key); exists && f.gone {
		return c, false
	}
	if f.collapse {
		return x.collapse(c)
	}
	return c, true
}

// cached returns the rows that are in memory, the newest first.
func (x *index) cached(f filter) (rows []Change) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	matches := f.matcher()
	for _, c := range slices.Backward(x.recent[f.feed]) {
		if !matches(c.Item) {
			continue
		}
		if row, ok := x.rowOf(f, c); ok {
			rows = append(rows, row)
		}
	}
	return rows
}

// lacksUntil returns a revision after which cached has all rows of a list.
func (x *index) lacksUntil(f filter) (revision int64) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if !f.feed.deletes() {
		revision = x.sampled
	}
	for g, dropped := range x.dropped[f.feed] {
		if f.covers(g) {
			revision = max(revision, dropped)
		}
	}
	return revision
}

// unaskedTimeout limits how long a page reads the history for a list before it offers that as a link.
const unaskedTimeout = 5 * time.Second

// list returns a page of changes, the newest first. It reads the history if the index cannot answer. Without a page
// number it does that only for deletions, which the history finds quickly.
func (p *Page) list(ctx context.Context, f filter, at pager) listing[Change] {
	x, compacted := p.index.Load(), p.opt.Compacted.Load()
	cached, lacks := x.cached(f), x.lacksUntil(f)
	l, asked := pageOf(at, cached), at.requested() > 0
	switch {
	case lacks <= compacted:
	case !asked && len(cached) > at.size && max(lacks, cached[at.size].Revision) < cached[at.size-1].Revision:
		l.Total, l.Last = 0, "" // the first page is complete, but its successors may not be
	case !asked && !f.feed.deletes():
		l = listing[Change]{Rows: l.Rows, Whole: at.link(1)}
	default:
		whole, err := p.readList(ctx, f, at, slices.DeleteFunc(reversed(cached), func(c Change) bool { return c.Revision > compacted }))
		if err != nil {
			whole = listing[Change]{Rows: l.Rows, Whole: at.link(max(at.requested(), 1))}
		}
		if err != nil && asked {
			whole.Problem = err.Error()
		}
		l = whole
	}
	l.Rows = p.markCompacted(p.describe(ctx, l.Rows))
	return l
}

// readList reads a page from the history. remembered has the older rows that only the index still has, the oldest first.
func (p *Page) readList(ctx context.Context, f filter, at pager, remembered []Change) (listing[Change], error) {
	if p.watchErr.Load() != nil {
		return listing[Change]{}, errOutage
	}
	if at.requested() == 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, unaskedTimeout)
		defer cancel()
	}
	x := p.index.Load()
	scope := Scope{Match: f.matcher(), Deletions: f.feed.deletes(), After: p.opt.Compacted.Load()}
	return pageOfScan(at, func(yield func(Change)) error {
		for _, c := range remembered {
			yield(c)
		}
		return p.place.Writes(ctx, scope, func(w Write) {
			x.mu.RLock()
			defer x.mu.RUnlock()
			if row, ok := x.rowOf(f, Change{Write: w}); ok {
				yield(row)
			}
		})
	})
}

// newest returns the first n rows of a list that are in memory.
func (p *Page) newest(ctx context.Context, f feed, n int) []Change {
	rows := p.index.Load().cached(filter{feed: f, collapse: true})
	return p.markCompacted(p.describe(ctx, rows[:min(len(rows), n)]))
}

// descriptions caches the descriptions of deferred changes.
type descriptions struct {
	mu    sync.Mutex
	known map[Write]Change // mu; it starts over after maxFeed
}

// fill replaces the deferred rows that it knows, and returns the others.
func (d *descriptions) fill(rows []Change) (missing []Write) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, c := range rows {
		if !c.Deferred || c.Text != "" {
			continue
		}
		if described, ok := d.known[c.Write]; ok {
			rows[i] = described
		} else {
			missing = append(missing, c.Write)
		}
	}
	return missing
}

func (d *descriptions) add(writes []Write, described []Change) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.known == nil || len(d.known) > maxFeed {
		d.known = make(map[Write]Change)
	}
	for i, c := range described {
		d.known[writes[i]] = c
	}
}

const describeTimeout = 30 * time.Second

// describe completes the rows whose description was deferred, and returns the rows.
func (p *Page) describe(ctx context.Context, rows []Change) []Change {
	cache := &p.index.Load().described
	missing := cache.fill(rows)
	if len(missing) == 0 || p.watchErr.Load() != nil {
		return rows
	}
	ctx, cancel := context.WithTimeout(ctx, describeTimeout)
	defer cancel()
	if described, err := p.place.Describe(ctx, missing); err == nil { // otherwise the next request tries again
		cache.add(missing, described)
		cache.fill(rows)
	}
	return rows
}

// markCompacted marks the rows of objects whose deletion has been compacted, and returns the rows.
func (p *Page) markCompacted(rows []Change) []Change {
	x, compacted := p.index.Load(), p.opt.Compacted.Load()
	x.mu.RLock()
	defer x.mu.RUnlock()
	deleted := make(map[string]int64)
	for _, c := range x.allDeletions() {
		deleted[c.Key] = max(deleted[c.Key], c.Revision)
	}
	for i, c := range rows {
		if c.Revision > compacted {
			continue
		}
		_, exists := x.keys.Get(c.Key)
		rows[i].compacted = c.Deleted || !exists && deleted[c.Key] <= compacted
		rows[i].Revision = 0 // this version may be gone, so links lead to the newest
	}
	return rows
}
