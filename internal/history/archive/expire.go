package archive

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/storage/space/headroom"
)

// Discard drops everything, for a server whose history is turned off: nobody is to find deleted
// Secrets there.
func Discard(ctx context.Context, blobs Blobs, log *logrus.Entry) {
	c, err := read(ctx, blobs)
	if err == nil && len(c.segments)+len(c.notes) == 0 {
		if err = blobs.Delete(ctx); err == nil { // a database may still have the history of replaced data
			return
		}
	} else if err == nil {
		err = remove(ctx, blobs, slices.Concat(c.replaced, c.segments), c.notes, c.markNames()...)
	}
	switch {
	case ctx.Err() != nil:
	case err != nil:
		log.WithError(err).Warn(hints.HistoryFlag + " is 0, but the existing history cannot be deleted; the next start tries again")
	default:
		log.Warn("the existing history was deleted, because " + hints.HistoryFlag + " is 0")
	}
}

// Run writes what could not be written earlier, and drops what has expired, until ctx ends.
func (a *Archive) Run(ctx context.Context) {
	for seconds := 0; ctx.Err() == nil; seconds++ {
		p := a.visible.Load()
		due := seconds == 0 || seconds%60 == 0 && (p.active || p.opened != nil)
		if due || len(p.unsaved) > 0 || a.Stats().Bytes > 0 && a.blobs.Scarce() {
			_ = a.tidy(ctx)
		}
		jobs.Sleep(ctx, jobs.UntilTick())
	}
	if len(a.visible.Load().unsaved) > 0 {
		_ = a.tidy(context.WithoutCancel(ctx))
	}
}

// tidy returns the error of its listing. It logs or reports all others.
func (a *Archive) tidy(ctx context.Context) error {
	a.mu.Lock()
	defer a.unlock()
	if len(a.unsaved) > 0 {
		err := a.flush(ctx)
		jobs.Report(ctx, jobs.History, err)
		if err != nil {
			return nil // it was logged when the segment was queued
		}
	}
	c, err := a.look(ctx)
	if err != nil {
		if a.active {
			jobs.Report(ctx, jobs.HistoryCleanup, err)
		}
		return err // the next Save says why
	}
	// A break must be on disk before the revision has caught up with the history of other data.
	if a.active && a.broken && len(c.segments) > 0 && !a.opt.Shared && a.put(ctx, nil, a.base) == nil {
		a.finished = a.last.number
	}
	if a.opt.Shared { // another server may be about to make room
		a.expire(ctx, c, false)
	} else {
		a.maintain(ctx)
	}
	return nil
}

// maintain brings the history within its limits. In a shared database, the caller has the lock of the blobs.
func (a *Archive) maintain(ctx context.Context) {
	a.organize(ctx)
	if c, err := a.look(ctx); err == nil && ctx.Err() == nil && len(a.unsaved) == 0 {
		a.expire(ctx, c, true)
	}
}

// expire updates the notes, and drops segments that are too old or, with bySize, too large. While
// storage of unknown size is nearly full, it drops half of them each time.
func (a *Archive) expire(ctx context.Context, c contents, bySize bool) {
	limits, allowance := a.limits(c), a.allowance(c, headroom.History)
	first, disk := 0, len(c.segments) > 0 && allowance == math.MaxInt64 && a.blobs.Scarce()
	if disk {
		if first = (len(c.segments) + 1) / 2; a.once("scarce") {
			a.opt.Logger.Warn("the disk is nearly full, so the history is being deleted, oldest first")
		}
	} else if len(c.segments) > 0 {
		delete(a.said, "scarce")
	}
	var bytes int64
	for i := len(c.segments) - 1; i >= first; i-- {
		s := c.segments[i]
		if !a.active || a.stamps[s].Age() > limits.retention || bySize && bytes+s.bytes > min(limits.maxBytes, allowance) {
			first, disk = i+1, allowance < limits.maxBytes
			break
		}
		bytes += s.bytes
	}
	dropped, kept := c.segments[:first], c.segments[first:]
	obsolete := a.obsolete(c)
	marks := c.lackNames(a.wantsBefore(c, a.readable(kept)))
	if first > 0 {
		last := dropped[first-1]
		marks = append(marks, c.gapNames(last.number)...)
		a.noteLoss(ctx, c, last, disk)
		obsolete = append(obsolete, slices.DeleteFunc(slices.Clone(c.replaced), func(s segment) bool { return s.number > last.number })...)
	}
	err := remove(ctx, a.editor, append(obsolete, dropped...), a.renew(ctx, c), append(marks, a.reviewLoss(ctx, c)...)...)
	jobs.Report(ctx, jobs.HistoryCleanup, err)
	if err != nil && ctx.Err() == nil {
		a.opt.Logger.WithError(err).Warn("old history cannot be dropped; trying again")
	}
	a.setStats(c, kept)
}

func (a *Archive) setStats(c contents, kept []segment) {
	readable := a.readable(kept)
	stats := Stats{Bytes: sizeOf(kept), Full: a.loss.until != 0 && !a.loss.disk, DiskLow: a.loss.disk, Gap: len(readable) < len(kept)}
	if len(readable) > 0 {
		stats.Oldest = a.began(readable[0])
		stats.Gap = stats.Gap || len(c.lacks) > 0 && slices.Min(c.lacks) < a.wantsBefore(c, readable)
	}
	a.stats.Store(&stats)
}

// began returns when the first part of a segment was written.
func (a *Archive) began(s segment) time.Time {
	return a.stamps[s].Time(a.now()).Add(time.Duration(s.firstWritten()-s.written) * time.Second)
}

// remove deletes the oldest segments first and the notes last, so that an interruption leaves
// a valid history.
func remove(ctx context.Context, blobs Editor, segments []segment, notes []note, others ...string) error {
	var names []string
	for _, s := range segments {
		names = append(names, s.name())
	}
	names = append(names, others...)
	for _, n := range notes {
		names = append(names, n.name())
	}
	if len(names) == 0 {
		return nil
	}
	return blobs.Delete(ctx, names...)
}
