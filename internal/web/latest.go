package web

import (
	"context"
	"sync"
	"time"
)

// latest caches the timeline of the overview, which a browser reloads after every write to the store.
type latest struct {
	mu       sync.Mutex
	found    timelineResult // mu
	revision int64          // mu; of the store when it was read
	read     time.Time      // mu; when the read ended
	took     time.Duration  // mu
}

// maxLatestAge makes operations leave the last hour even if nothing is written.
const maxLatestAge = 10 * time.Second

// latestTimeline returns the last hour, with the revision that it shows. It spends at most a tenth of the time on reading it again.
func (p *Page) latestTimeline(ctx context.Context, revision int64) (timelineResult, int64) {
	l := p.latest
	l.mu.Lock()
	defer l.mu.Unlock()
	age := time.Since(l.read)
	outdated := revision != l.revision || l.found.Problem != "" || p.opt.Live && age > maxLatestAge
	rested := age >= 9*l.took || l.found.Problem != ""
	mayRead := rested && p.watchErr.Load() == nil
	if l.found.Found != nil && (!outdated || !mayRead) {
		return l.found, l.revision
	}
	ctx, cancel := context.WithTimeout(ctx, describeTimeout)
	defer cancel()
	began := time.Now()
	found := p.readTimeline(ctx, TimelineQuery{Since: p.lastHour(ctx)})
	if ctx.Err() == nil {
		l.found, l.revision, l.read, l.took = found, revision, time.Now(), time.Since(began)
	}
	return found, revision
}

// lastHour ends with the newest change, unless the place is live.
func (p *Page) lastHour(ctx context.Context) string {
	if p.opt.Live {
		return "1h"
	}
	for _, c := range p.newest(ctx, edits, 1) {
		if !c.At.IsZero() {
			return stamp(c.At.Add(-time.Hour))
		}
	}
	return ""
}
