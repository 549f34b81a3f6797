package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// View returns what is kept for data with this compact revision.
func (a *Archive) View(ctx context.Context, compacted int64) (*View, error) {
	if a.visible.Load().opened != nil {
		a.tidy(ctx)
	}
	p := a.visible.Load()
	c, err := read(ctx, a.blobs)
	if sizeOf(slices.DeleteFunc(a.readable(c.segments), func(s segment) bool { return s.packed })) > segmentBytes {
		a.organizeNow(ctx) // as after an upgrade: each query would index them in memory
		c, err = read(ctx, a.blobs)
	}
	if err != nil {
		return nil, err
	}
	c = c.with(p.unsaved)
	if p.gap || p.opened != nil || c.newest().number < p.last.number {
		return &View{oldest: compacted}, nil
	}
	c.segments = slices.DeleteFunc(c.segments, func(s segment) bool { return s.number <= a.damaged.Load() })
	v := c.view(a.blobs, compacted)
	v.unsaved = p.unsaved
	return v, nil
}

func (a *Archive) organizeNow(ctx context.Context) {
	defer a.blobs.Lock(ctx)()
	a.mu.Lock()
	defer a.unlock()
	a.organize(ctx)
}

// Damaged makes later views begin after the segment if err says that one is damaged. The
// segment stays: the read may have been at fault, and a restart tries it again.
func (a *Archive) Damaged(_ context.Context, err error) {
	var damaged *DamagedError
	if errors.As(err, &damaged) {
		a.opt.Logger.WithError(err).Error("a part of the history is damaged")
		a.damaged.Store(max(a.damaged.Load(), damaged.segment.number))
	}
}

// DamagedError says that a segment is not what was written.
type DamagedError struct {
	segment segment
	cause   error
}

func (e *DamagedError) Error() string {
	return fmt.Sprintf("segment %s is damaged: %s; only the history after revision %d is complete. To read it, run the command again; without a server, first move that segment out of the history", e.segment.name(), e.cause, e.segment.through)
}

// Segment returns the name of the segment among the blobs.
func (e *DamagedError) Segment() string { return e.segment.name() }

func (e *DamagedError) Unwrap() error { return e.cause }
