// Package archive keeps versions of keys that a compaction deletes from the log.
//
// They are in segments, which are written before the log deletes their records. These plain
// segments, which every release reads, are then merged into indexed packs (organize.go). A full
// history first gives up intermediate versions of noisy keys (thin.go). The oldest segments are
// dropped by age, and if they must go earlier for lack of space, that is recorded (loss.go).
//
//	dropped │ segment 4 │ gap │ segment 7 │ segment 8 │ log
//	                          └ oldest                └ compact revision
//
// Consecutive segments and the log together have what the log would have if the compaction at
// revision oldest had been the last. After a crash some versions may be in two segments, or in
// a segment and in the log.
//
// Invariant: if the log has deleted a version that no segment has, the next segment skips a
// number, and no View reaches back across that gap. Errors never delete segments: those before
// a gap expire like all others.
package archive

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/wallclock"
	"github.com/keelson-io/keelson/internal/storage/headroom"
	"github.com/keelson-io/keelson/internal/storage/remedy"
)

// Blobs is where segments are kept. It is safe for concurrent use.
type Blobs interface {
	// Put stores data under a new name. It is durable on return.
	Put(ctx context.Context, name string, data []byte) error

	// List returns the size of everything there is, by name.
	List(ctx context.Context) (map[string]int64, error)

	// Get returns what was stored under a name; ErrDropped if it is not there.
	Get(ctx context.Context, name string) ([]byte, error)

	// Delete removes what is there of the names.
	Delete(ctx context.Context, names ...string) error

	// Scarce reports whether the disk is nearly full.
	Scarce() bool

	// Lock waits, not for long, until no other server keeps what a compaction frees of the
	// same data. The caller calls unlock.
	Lock(ctx context.Context) (unlock func())
}

// ErrDropped: a segment is not there any more.
var ErrDropped = errors.New("the oldest history was dropped while it was read: try again")

// now dates segments and notes.
func (a *Archive) now() time.Time {
	if a.opt.Clock != nil {
		return a.opt.Clock.Now()
	}
	return time.Now()
}

// Options of an Archive.
type Options struct {
	// Retention is how long versions are kept after their compaction. With 0, an existing
	// history continues with its recorded settings until it expires, and no new one begins.
	Retention time.Duration
	MaxBytes  int64 // of all segments
	// Events: versions of Kubernetes' events and leases are kept, too.
	Events bool
	Logger *logrus.Entry

	// Shared: other servers write to the same Blobs.
	Shared bool
	// Replicated: after a crash the data may be older than the history, until Raft has
	// replayed its log.
	Replicated bool

	Clock interface{ Now() time.Time } // nil is the system's
}

// Archive keeps what the log of one store deletes.
type Archive struct {
	blobs Blobs
	opt   Options

	stats   atomic.Pointer[Stats]
	visible atomic.Pointer[progress] // a copy of progress, for readers
	damaged atomic.Int64             // number of the newest segment that a reader found damaged

	mu          sync.Mutex // guards the rest, and is held while blobs are changed
	*progress              // a pointer keeps Archive comparable, as it was released
	base        int64      // compact revision: what is freed after it is in segments, or in the log
	loss        loss       // the last one that still matters, or zero
	interrupted int64      // the last compaction that was unfinished when the data was loaded
	finished    int64      // number of the segment that completed the last compaction
}

// progress is what an Archive knows beyond its blobs.
type progress struct {
	active  bool      // a history is being kept
	opened  *Opened   // data that has not been compared with the segments yet
	gap     bool      // the next segment does not follow the last one
	last    segment   // the newest one, even if it has disappeared
	unsaved []unsaved // in order

	stamps wallclock.Stamps[segment] // not for readers of a copy
	said   map[string]bool           // the problems that were logged; not for readers of a copy
}

// unsaved is a segment that waits in memory because it could not be written.
type unsaved struct {
	segment
	data []byte
}

// Stats are figures for metrics.
type Stats struct {
	Bytes  int64     // of all segments
	Oldest time.Time // when the oldest readable segment was written; zero if there is none

	// Why versions other than noise are missing before their retention has passed, if they are.
	Full, DiskLow, Gap bool
}

// New returns the archive whose segments are in blobs.
func New(blobs Blobs, opt Options) *Archive {
	a := &Archive{blobs: blobs, opt: opt, progress: &progress{said: make(map[string]bool), stamps: make(wallclock.Stamps[segment])}}
	a.active = opt.Retention > 0
	a.stats.Store(&Stats{})
	a.publish()
	return a
}

// Stats returns the current figures.
func (a *Archive) Stats() Stats { return *a.stats.Load() }

// Active reports whether a history is being kept.
func (a *Archive) Active() bool { return a.visible.Load().active }

func (a *Archive) publish() {
	p := *a.progress
	a.visible.Store(&p)
}

func (a *Archive) unlock() {
	a.publish()
	a.mu.Unlock()
}

// once reports whether a problem has not been logged yet.
func (a *Archive) once(problem string) bool {
	first := !a.said[problem]
	a.said[problem] = true
	return first
}

// Opened describes data as it was loaded.
type Opened struct {
	Revision, Compacted int64

	// Done: the log has nothing left of what the last compaction frees.
	Done bool

	// Intact reports whether the log still has every version that a compaction at an earlier
	// revision would have left.
	Intact func(revision int64) bool
}

// Begin is Open for a caller that knows that the log has deleted nothing of an unfinished
// compaction.
func (a *Archive) Begin(ctx context.Context, revision, compacted int64, done bool) {
	a.Open(ctx, Opened{revision, compacted, done, func(int64) bool { return true }})
}

// Open is called before Save, each time the data is loaded.
func (a *Archive) Open(ctx context.Context, data Opened) {
	a.mu.Lock()
	defer a.unlock()
	a.opened, a.base = &data, max(data.Compacted, 0)
	if !data.Done {
		a.interrupted = data.Compacted
	}
	if c, err := a.look(ctx); err == nil {
		a.reviewLoss(ctx, c)
		a.setStats(c.segments)
	} else if a.active {
		a.opt.Logger.WithError(err).Warn("the history cannot be read; trying again")
	}
}

// look lists the blobs, and updates what depends on them.
func (a *Archive) look(ctx context.Context) (contents, error) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	c, err := read(ctx, a.blobs)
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
	database, ok := a.blobs.(interface {
		Revision(ctx context.Context) (int64, error)
	})
	if !ok || through <= a.opened.Revision {
		return nil
	}
	revision, err := database.Revision(ctx)
	if err != nil || through <= revision {
		return err
	}
	a.opt.Logger.WithField("revision", a.base).Warn("the history restarts at this revision: the data is older than the history, as after a restore")
	err = remove(ctx, a.blobs, slices.Concat(c.replaced, c.segments), nil)
	c.replaced, c.segments = nil, nil
	return err
}

// compare looks for a gap between the segments and data that was just loaded.
func (a *Archive) compare(c contents, data Opened) {
	newest, finished := c.newest(), max(c.finished(), a.finished)
	if len(c.notes) == 0 { // older releases write none
		finished = newest.number
	}
	a.finished, a.last.number = finished, max(a.last.number, finished)
	why := ""
	switch {
	case len(c.segments) == 0:
	case newest.through > data.Revision && !a.opt.Replicated && !a.opt.Shared:
		why = "the data is older than the history, as after a restore"
		a.last.through = 0 // of other data
	case newest.number < finished:
		why = "its newest segments are missing"
	case newest.through < data.Compacted && (data.Done || !data.Intact(newest.through)),
		newest.through == data.Compacted && data.Done && newest.number > finished && !a.opt.Shared:
		why = "it lacks versions that the data no longer has: the node received the leader's database, the revision was raised, or a compaction was not recorded"
	case !a.gap:
		a.base = min(a.base, newest.through) // the log still has the rest
	}
	if why != "" {
		a.gap = true
		a.opt.Logger.WithField("revision", a.base).Warn("the history restarts at this revision: " + why)
	}
}

// Discard drops everything, for a server whose history is turned off: nobody is to find deleted
// Secrets there.
func Discard(ctx context.Context, blobs Blobs, log *logrus.Entry) {
	c, err := read(ctx, blobs)
	if err == nil && len(c.segments)+len(c.notes) == 0 {
		if err = blobs.Delete(ctx); err == nil { // a database may still have the history of replaced data
			return
		}
	} else if err == nil {
		var losses []string
		for _, l := range c.losses {
			losses = append(losses, l.name())
		}
		err = remove(ctx, blobs, slices.Concat(c.replaced, c.segments), c.notes, losses...)
	}
	switch {
	case ctx.Err() != nil:
	case err != nil:
		log.WithError(err).Warn(remedy.HistoryFlag + " is 0, but the existing history cannot be deleted; the next start tries again")
	default:
		log.Warn("the existing history was deleted, because " + remedy.HistoryFlag + " is 0")
	}
}

// Run writes what could not be written earlier, and drops what has expired, until ctx ends.
func (a *Archive) Run(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for seconds := 0; ctx.Err() == nil; seconds++ {
		p := a.visible.Load()
		due := seconds == 0 || seconds%60 == 0 && (p.active || p.opened != nil)
		if due || len(p.unsaved) > 0 || a.Stats().Bytes > 0 && a.blobs.Scarce() {
			a.tidy(ctx)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
	if len(a.visible.Load().unsaved) > 0 {
		a.tidy(context.WithoutCancel(ctx))
	}
}

func (a *Archive) tidy(ctx context.Context) {
	a.mu.Lock()
	defer a.unlock()
	if len(a.unsaved) > 0 {
		err := a.flush(ctx)
		jobs.Report(ctx, jobs.History, err)
		if err != nil {
			return // it was logged when the segment was queued
		}
	}
	c, err := a.look(ctx)
	if err != nil {
		if a.active {
			jobs.Report(ctx, jobs.HistoryCleanup, err)
		}
		return // the next Save says why
	}
	// A gap must be on disk before the revision has caught up with the history of other data.
	if a.active && a.gap && len(c.segments) > 0 && !a.opt.Shared && a.put(ctx, nil, a.base) == nil {
		a.finished = a.last.number
	}
	if a.opt.Shared { // another server may be about to make room
		a.expire(ctx, c, false)
	} else {
		a.maintain(ctx)
	}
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
	if first > 0 {
		last := dropped[first-1]
		a.noteLoss(ctx, c, last, disk)
		obsolete = append(obsolete, slices.DeleteFunc(slices.Clone(c.replaced), func(s segment) bool { return s.number > last.number })...)
	}
	err := remove(ctx, a.blobs, append(obsolete, dropped...), a.renew(ctx, c), a.reviewLoss(ctx, c)...)
	jobs.Report(ctx, jobs.HistoryCleanup, err)
	if err != nil && ctx.Err() == nil {
		a.opt.Logger.WithError(err).Warn("old history cannot be dropped; trying again")
	}
	a.setStats(kept)
}

func (a *Archive) setStats(kept []segment) {
	readable := a.readable(kept)
	stats := Stats{Bytes: sizeOf(kept), Full: a.loss.until != 0 && !a.loss.disk, DiskLow: a.loss.disk, Gap: len(readable) < len(kept)}
	if len(readable) > 0 {
		s := readable[0]
		stats.Oldest = a.stamps[s].Time(a.now()).Add(time.Duration(s.firstWritten()-s.written) * time.Second)
	}
	a.stats.Store(&stats)
}

// remove deletes the oldest segments first and the notes last, so that an interruption leaves
// a valid history.
func remove(ctx context.Context, blobs Blobs, segments []segment, notes []note, names ...string) error {
	for _, s := range segments {
		names = append(names, s.name())
	}
	for _, n := range notes {
		names = append(names, n.name())
	}
	if len(names) == 0 {
		return nil
	}
	return blobs.Delete(ctx, names...)
}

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
