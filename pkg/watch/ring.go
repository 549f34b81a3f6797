package watch

import (
	"context"
	"sort"
	"time"
)

// ringExpiry is how long events stay in a ring that is not full; they leave within twice that time.
// Watchers rarely start further back, and the lease renewals of an idle cluster would fill the ring.
const ringExpiry = 45 * time.Second

// chunk holds the changes of one published batch.
type chunk struct {
	last    int64 // its newest revision
	before  int   // changes published before it, ever
	bytes   int
	changes []*change
}

// ring holds the newest batches, bounded by events, bytes and age.
//
// Invariant: every change at or above floor that was published is in it, and
// those above partial have their previous key-value pairs.
type ring struct {
	maxEvents, maxBytes int

	chunks  []*chunk
	floor   int64
	partial int64
	total   int // changes published, ever
	events  int
	bytes   int
}

// reset empties the ring; it is complete from revision floor on.
func (r *ring) reset(floor int64) {
	r.chunks, r.events, r.bytes, r.floor = nil, 0, 0, floor
}

func (r *ring) append(changes []*change, partial bool) {
	c := &chunk{last: changes[len(changes)-1].revision(), before: r.total, changes: changes}
	for _, ch := range changes {
		c.bytes += ch.size
	}
	if partial {
		r.partial = c.last
	}
	r.chunks = append(r.chunks, c)
	r.total += len(changes)
	r.events += len(changes)
	r.bytes += c.bytes
	r.trim(0)
}

// trim drops the batches up to revision expired, and those that exceed the bounds.
func (r *ring) trim(expired int64) {
	drop := 0
	for drop < len(r.chunks) && (r.chunks[drop].last <= expired || r.events > r.maxEvents || r.bytes > r.maxBytes) {
		old := r.chunks[drop]
		r.chunks[drop] = nil
		r.events -= len(old.changes)
		r.bytes -= old.bytes
		r.floor = old.last + 1
		drop++
	}
	r.chunks = r.chunks[drop:]
}

// expireRing drops old events until ctx ends.
func (h *Hub) expireRing(ctx context.Context) {
	var expired int64
	for tick := time.Tick(ringExpiry); ; {
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
		h.mu.Lock()
		h.ring.trim(expired)
		expired = h.published
		h.mu.Unlock()
	}
}

// since returns the chunks from revision from on, and the number of changes in them. ok is
// false if the ring does not reach back that far, or lacks previous values that prevKV
// requires. The slice is valid while the hub's lock is held.
func (r *ring) since(from int64, prevKV bool) (chunks []*chunk, events int, ok bool) {
	if from < r.floor || prevKV && from <= r.partial {
		return nil, 0, false
	}
	i := sort.Search(len(r.chunks), func(i int) bool { return r.chunks[i].last >= from })
	if i == len(r.chunks) {
		return nil, 0, true
	}
	return r.chunks[i:], r.total - r.chunks[i].before, true
}

// pageLimit bounds one read of the history.
type pageLimit struct{ revisions, bytes int }

// collect returns about one page of w's changes in chunks, starting at revision from, and
// the revision at which to continue. Like a read from the log, it omits the previous value
// of events at or before the compact revision.
func (w *watcher) collect(chunks []*chunk, from, compacted int64, p pageLimit) (r *run, next int64) {
	r = &run{}
	for _, ck := range chunks {
		for _, c := range ck.changes {
			rev := c.revision()
			if rev < from || w.filter.drops(c) || !w.span.contains(c.full.Kv.Key) {
				continue
			}
			if !r.empty() && r.last() != rev && (r.revisions >= p.revisions || r.bytes >= p.bytes) {
				return r, rev
			}
			if rev <= compacted && c.full.PrevKv != nil {
				c = newChange(c.event(false))
			}
			r.add(c)
		}
		next = ck.last + 1
	}
	return r, next
}
