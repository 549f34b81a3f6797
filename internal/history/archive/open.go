package archive

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/history/pack"
)

// Opened describes data as it was loaded.
type Opened struct {
	Revision, Compacted int64

	// Done: the log has nothing left of what the last compaction frees.
	Done bool

	// Intact reports whether the log still has every version that a compaction at an earlier
	// revision would have left.
	Intact func(revision int64) bool

	// Jumps are where the log still shows that the revision was raised. Previous is the oldest
	// compact revision since which the log has deleted no version, or 0.
	Jumps    []pack.Gap
	Previous int64

	// Editor, if set, replaces that of the Blobs. In a shared database, it ties each change to what this data has seen.
	Editor Editor
}

// Begin is Open for a caller that knows that the log has deleted nothing of an unfinished
// compaction.
func (a *Archive) Begin(ctx context.Context, revision, compacted int64, done bool) {
	intact := func(int64) bool { return true }
	a.Open(ctx, Opened{Revision: revision, Compacted: compacted, Previous: max(compacted, 0), Done: done, Intact: intact})
}

// Open is called before Save, each time the data is loaded.
func (a *Archive) Open(ctx context.Context, data Opened) {
	a.mu.Lock()
	defer a.unlock()
	a.opened, a.base = &data, max(data.Compacted, 0)
	a.editor = cmp.Or(data.Editor, Editor(a.blobs))
	a.restarts++
	a.jumps = slices.Clone(data.Jumps)
	for i, g := range a.jumps {
		a.jumps[i].Ended = max(g.Began, a.now().Unix())
	}
	if !data.Done {
		a.interrupted = data.Compacted
	}
	if c, err := a.look(ctx); err == nil {
		a.reviewLoss(ctx, c)
		a.setStats(c, c.segments)
	} else if a.active {
		a.opt.Logger.WithError(err).Warn("the history cannot be read; trying again")
	}
}

// look lists the blobs, and updates what depends on them.
func (a *Archive) look(ctx context.Context) (contents, error) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	c, err := read(ctx, a.editor)
	if err == nil && a.opened != nil {
		err = a.dropReplaced(ctx, &c)
	}
	if err != nil {
		return c, err
	}
	c = c.with(a.unsaved)
	a.stamps = a.stamps.Update(c.segments, func(s segment) time.Time { return time.Unix(s.written, 0) }, a.now())
	a.adopt(&c)
	if a.opened != nil && a.opt.Shared {
		a.last, a.finished = segment{}, 0 // the database may have been restored, with its history
	}
	newest := c.newest()
	if newest.number > a.last.number || a.opt.Shared && newest.number == a.last.number && newest.through > a.last.through {
		a.last = newest
	}
	if a.opened != nil {
		a.compare(c, *a.opened)
		a.opened = nil
	}
	return c, nil
}

// dropReplaced deletes a shared history that is ahead of its database, as after the restore of a
// dump without the history's table. The loaded revision cannot show this: other servers write too.
func (a *Archive) dropReplaced(ctx context.Context, c *contents) error {
	through := c.newest().through
	database := a.blobs.Database()
	if database == nil || through <= a.opened.Revision {
		return nil
	}
	revision, err := database.Revision(ctx)
	if err != nil || through <= revision {
		return err
	}
	a.opt.Logger.WithField("revision", a.base).Warn("the history restarts at this revision: the data is older than the history, as after a restore")
	err = remove(ctx, a.editor, slices.Concat(c.replaced, c.segments), nil, c.gapNames(math.MaxInt64)...)
	c.replaced, c.segments, c.gaps = nil, nil, nil
	return err
}

// compare looks for a break between the segments and data that was just loaded.
func (a *Archive) compare(c contents, data Opened) {
	newest, finished := c.newest(), max(c.finished(), a.finished)
	if len(c.notes) == 0 { // older releases write none
		finished = newest.number
	}
	a.finished, a.last.number = finished, max(a.last.number, finished)
	why := ""
	switch {
	case len(c.segments) == 0:
		// A jump or a crash may have preceded the first segment.
		if data.Previous < data.Compacted && data.Intact != nil && data.Intact(data.Previous) {
			a.base = data.Previous
		}
	case newest.through > data.Revision && !a.opt.Replicated && !a.opt.Shared:
		why = "the data is older than the history, as after a restore"
		a.last.through = 0 // of other data
	case newest.number < finished:
		why = "its newest segments are missing"
	case newest.through < data.Compacted && (data.Done || !data.Intact(newest.through)),
		newest.through == data.Compacted && data.Done && newest.number > finished && !a.opt.Shared:
		why = "it lacks versions that the data no longer has: the node received the leader's database, or a compaction was not recorded"
	case !a.broken:
		a.base = min(a.base, newest.through) // the log still has the rest
	}
	if why != "" {
		a.broken = true
		a.opt.Logger.WithField("revision", a.base).Warn("the history restarts at this revision: " + why)
	}
}
