package lease

import (
	"context"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/lessor/deadlines"
)

// checkpointInterval is how often changed deadlines are shared with other lessors.
const checkpointInterval = 2 * time.Second

// fullTerm is the deadlines.Term of a lessor that inherits nothing. With Options.Shared, it notes
// its deadlines for the other lessors to show.
type fullTerm struct {
	lessor *Lessor

	mu      sync.Mutex
	changed map[int64]struct{} // mu; nil unless shared
}

func (l *Lessor) beginInFull(context.Context) deadlines.Term {
	t := &fullTerm{lessor: l}
	if l.shared != nil {
		t.changed = make(map[int64]struct{})
	}
	return t
}

func (t *fullTerm) Inherit(l deadlines.Lease) time.Duration {
	t.Restart(l)
	return l.TTL
}

func (t *fullTerm) Restart(l deadlines.Lease) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.changed != nil {
		t.changed[l.ID] = struct{}{}
	}
}

func (*fullTerm) Drop(int64) {}

func (*fullTerm) Await(context.Context, int64) (bool, error) { return true, nil }

func (t *fullTerm) Run(ctx context.Context) {
	l := t.lessor
	for l.shared != nil && l.sleep(ctx, checkpointInterval, true) {
		left := t.takeChanged()
		if len(left) == 0 {
			continue
		}
		// After an error other lessors show these leases with a little more time than
		// they have.
		err := l.shared.NoteLeases(ctx, left)
		jobs.Report(ctx, jobs.LeaseDeadlines, err)
		if err != nil && ctx.Err() == nil {
			l.log.WithError(err).Warnf("cannot publish the remaining TTL of %d leases to other instances", len(left))
		}
	}
}

// takeChanged returns the remaining time of the leases whose deadline has changed.
func (t *fullTerm) takeChanged() map[int64]time.Duration {
	t.mu.Lock()
	changed := t.changed
	t.changed = make(map[int64]struct{})
	t.mu.Unlock()
	left := make(map[int64]time.Duration, len(changed))
	for id := range changed {
		if lease, ok := t.lessor.Remaining(id); ok {
			left[id] = max(0, lease.Remaining)
		}
	}
	return left
}
