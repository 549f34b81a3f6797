package web

import (
	"context"
	"sync"
	"time"
)

// latest caches the timeline of the overview, which a browser reloads after every write to the store.
type latest struct {
	mu       sync.Mutex
	view     timelineView // mu
	revision int64        // mu; of the store when it was read
	expires  time.Time    // mu
}

// latestTimeline returns the last hour, with the revision that it shows. It spends at most a tenth of the time on reading it again.
func (p *Page) latestTimeline(ctx context.Context, revision int64) (timelineView, int64) {
	l := p.latest
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.view.Found != nil && (p.watchErr.Load() != nil || time.Now().Before(l.expires) || revision == l.revision && l.view.Problem == "") {
		return l.view, l.revision
	}
	ctx, cancel := context.WithTimeout(ctx, describeTimeout)
	defer cancel()
	began := time.Now()
	view := p.readTimeline(ctx, TimelineQuery{Since: p.lastHour(ctx)}, overviewRows)
	if ctx.Err() == nil {
		l.view, l.revision, l.expires = view, revision, time.Now().Add(9*time.Since(began))
	}
	return view, revision
}

// lastHour ends with the newest change, unless the place is live.
func (p *Page) lastHour(ctx context.Context) string {
	if p.opt.Live {
		return "1h"
	}
	for _, c := range p.complete(ctx, p.index.Load().last(edits, "", 1)) {
		if !c.At.IsZero() {
			return stamp(c.At.Add(-time.Hour))
		}
	}
	return ""
}
