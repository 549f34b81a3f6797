package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/purge"
)

// View is what an archive has at one moment.
type View struct {
	blobs     Blobs
	segments  []segment
	unsaved   []unsaved
	oldest    int64
	compacted int64
	restarted bool
	gaps      []pack.Gap
	indexed   map[segment]*spooled // plain segments as packs
	purges    purge.List
}

// NewView returns what blobs has for data with this compact revision. It changes nothing.
func NewView(ctx context.Context, blobs Blobs, compacted int64) (*View, error) {
	c, err := read(ctx, blobs)
	if err != nil {
		return nil, err
	}
	return c.view(blobs, compacted), nil
}

// LastCompaction returns the revision of the last compaction that the history has kept whole. It is 1, at which a compaction frees
// nothing, if the history has finished none yet, and 0 if there is no history.
func LastCompaction(ctx context.Context, blobs Blobs) (int64, error) {
	c, err := read(ctx, blobs)
	if err != nil || len(c.notes)+len(c.segments) == 0 {
		return 0, err
	}
	revision := int64(1)
	for _, s := range slices.Concat(c.replaced, c.segments) {
		if s.number <= c.finished() {
			revision = max(revision, s.through)
		}
	}
	return revision, nil
}

func (c contents) view(blobs Blobs, compacted int64) *View {
	if newest := c.newest(); len(c.segments) == 0 || newest.through < compacted || newest.number < c.finished() {
		return &View{oldest: compacted, restarted: len(c.segments) > 0}
	}
	segments := chain(c.segments)
	restarted := len(segments) < len(c.segments)
	if segments[0].after > compacted { // the data is older than all of them
		return &View{oldest: compacted, restarted: restarted}
	}
	return &View{blobs: blobs, segments: segments, oldest: segments[0].after, compacted: compacted, restarted: restarted, gaps: c.gapsOf(segments)}
}

// Oldest is the compact revision that the data has together with the view.
func (v *View) Oldest() int64 { return v.oldest }

// AfterGap reports whether NewView has left out segments because later versions are missing.
func (v *View) AfterGap() bool { return v.restarted }

// View returns what is kept for data with this compact revision.
func (a *Archive) View(ctx context.Context, compacted int64) (*View, error) {
	if a.visible.Load().opened != nil {
		_ = a.tidy(ctx) // the next listing reports it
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
	if p.broken || p.opened != nil || c.newest().number < p.last.number {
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
	if damaged, ok := errors.AsType[*DamagedError](err); ok {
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
