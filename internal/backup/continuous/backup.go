package continuous

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// ErrNoBackup: the bucket can be read, and has no continuous backup.
var ErrNoBackup = errors.New("there is no continuous backup")

// Backup reads a continuous backup. It changes nothing, and is for one goroutine.
type Backup struct {
	bucket objstore.Bucket
	keys   agekey.Keys
	listing

	unreadable atomic.Pointer[unreadableError] // the last one; fetch reads concurrently
}

// Open lists a backup. The error is ErrNoBackup if the bucket has none.
func Open(ctx context.Context, bucket objstore.Bucket, keys agekey.Keys) (*Backup, error) {
	b := &Backup{bucket: bucket, keys: keys}
	if err := b.list(ctx); err != nil {
		return nil, err
	}
	var newest int64
	if t := b.newest(); t != nil {
		newest = t.number
	}
	if err := b.checkHidden(ctx, usedName, fmt.Sprintf(timelineName, newest+1)); err != nil {
		return nil, err
	}
	if len(b.timelines) == 0 {
		return nil, fmt.Errorf("%s: %w", bucket, ErrNoBackup)
	}
	return b, nil
}

// CheckUnused returns an error if the objects of a location without restorable data show that it
// has had some.
func CheckUnused(sizes map[string]int64) error {
	l := parseListing(sizes)
	if _, used := sizes[usedName]; used || len(l.restores) > 0 || l.writer > 0 && len(l.timelines) == 0 {
		return advice.Hint(fmt.Errorf("%w: only its bookkeeping is left", errDamaged), hintRemains)
	}
	return nil
}

func (b *Backup) list(ctx context.Context) error {
	sizes, err := b.bucket.Sizes(ctx)
	if err == nil {
		b.listing = parseListing(sizes)
	}
	return err
}

// listNewest lists the backup, and describes its newest timeline, which is zero if there is none.
func (b *Backup) listNewest(ctx context.Context) (Timeline, error) {
	if err := b.list(ctx); err != nil || b.newest() == nil {
		return Timeline{}, err
	}
	return b.describe(ctx, b.newest())
}

// frames fetches an object. With an error, it returns the frames before the damage.
func (b *Backup) frames(ctx context.Context, name string) ([]frame, error) {
	if len(b.pieces[name]) > 0 {
		return b.withPieces(ctx, name)
	}
	return b.stored(ctx, name)
}

// stored is frames without the fallback to the pieces of a merged object.
func (b *Backup) stored(ctx context.Context, name string) ([]frame, error) {
	data, err := b.get(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, damaged(name, "it is missing")
	}
	if err != nil {
		return nil, err
	}
	return parseFrames(name, data)
}

// named fetches an object of one frame that has the object's name in its header.
func (b *Backup) named(ctx context.Context, name string) (frame, error) {
	frames, err := b.frames(ctx, name)
	if err != nil {
		return frame{}, err
	}
	if len(frames) != 1 || frames[0].Name != name {
		return frame{}, damaged(name, "it has the content of another object")
	}
	return frames[0], nil
}

// readAhead is how many objects are fetched at once, to hide the latency of the bucket.
const readAhead = 8

// fetch calls fn with the frames of the named objects, in order.
func (b *Backup) fetch(ctx context.Context, names []string, fn func(name string, f frame) error) error {
	type result struct {
		frames []frame
		err    error
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	var queue []chan result
	var queued int64
	for i, name := range names {
		for len(queue) < min(readAhead, len(names)-i) && (len(queue) == 0 || queued < readAhead*frameBytes) {
			next, done := names[i+len(queue)], make(chan result, 1)
			queue, queued = append(queue, done), queued+b.sizes[next]
			running.Go(func() {
				frames, err := b.frames(ctx, next)
				done <- result{frames, err}
			})
		}
		r := <-queue[0]
		queue, queued = queue[1:], queued-b.sizes[name]
		for _, f := range r.frames {
			if err := fn(name, f); err != nil {
				return err
			}
		}
		if r.err != nil {
			return r.err
		}
	}
	return nil
}

// chain calls fn with the frames that have batches after a position, and verifies that they
// belong to the timeline with this ID and follow each other.
func (b *Backup) chain(ctx context.Context, t *objects, id string, after eventlog.Position, fn func(name string, f frame) error) error {
	var names []string
	starts := make(map[string]eventlog.Position)
	for _, o := range t.after(after) {
		names, starts[o.name] = append(names, o.name), o.first
	}
	at := point{Position: after}
	return b.fetch(ctx, names, func(name string, f frame) error {
		start, isFirst := starts[name]
		delete(starts, name)
		switch {
		case f.ID != id:
			return damaged(name, "it belongs to another backup or timeline")
		case isFirst && f.After.Position+1 != start:
			return damaged(name, "it has the content of another object")
		case f.End.Position <= at.Position:
			return nil
		case f.After.Position > at.Position:
			return damaged(name, "the batches %d to %d before it are missing", at.Position+1, f.After.Position)
		case at.Batch != "" && f.After != at:
			return damaged(name, "it does not continue the previous segment")
		}
		at = f.End
		return fn(name, f)
	})
}

// Why a timeline began.
const (
	reasonFirst    = "first start"
	reasonRestored = "restored data"
	reasonChosen   = "a reset, or data that came back"
	reasonImported = "imported data"
	reasonDiverged = "the data differs from the previous timeline"
	reasonGap      = "changes were compacted before they were shipped"
	reasonDamaged  = "the previous timeline is damaged"
)

// Moment is a revision and its time.
type Moment struct {
	Revision int64     `json:"revision"`
	Time     time.Time `json:"time"`
}

// Timeline describes an unbroken part of the history.
type Timeline struct {
	Number     int64    `json:"timeline"`
	Reason     string   `json:"reason"`
	FullCopies []Moment `json:"fullCopies"`
	Oldest     Moment   `json:"oldest,omitzero"` // begins the restorable window; zero if there is none
	Newest     Moment   `json:"newest"`          // ends it
	Bytes      int64    `json:"bytes"`
	Encrypted  bool     `json:"encrypted"`         // all full copies and the newest change
	Problem    string   `json:"problem,omitempty"` // damage that shows without reading everything

	PartlyEncrypted bool `json:"partlyEncrypted,omitempty"` // only some of them

	start, tip header // of the timeline's own object, and of its last intact frame
}

// Restorable reports whether the timeline has a full copy, or a parent state in its place.
func (t Timeline) Restorable() bool { return t.Oldest != Moment{} }

// Empty reports whether nothing was ever written. Users and leases do not raise the revision.
func (t Timeline) Empty() bool {
	return t.Problem == "" && t.Newest.Revision <= 1 && t.tip.End.Position == 0
}

// Timelines describes the timelines that have not expired, the oldest first.
func (b *Backup) Timelines(ctx context.Context) (all []Timeline, err error) {
	err = b.consistently(ctx, func() (damage error) {
		all = nil
		for _, t := range b.timelines {
			if t.bytes == 0 && t != b.newest() {
				continue
			}
			d, err := b.describe(ctx, t)
			if err != nil {
				return err
			}
			if lost := b.lostCopy(t); lost != nil && t == b.newest() {
				d.Problem = lost.Error()
			}
			some := d.Encrypted
			for _, f := range t.fulls {
				if manifest, err := b.named(ctx, f.name()); err == nil {
					d.Encrypted, some = d.Encrypted && manifest.Keys != "", some || manifest.Keys != ""
				} else if !errors.Is(err, errDamaged) {
					return err
				}
			}
			d.PartlyEncrypted = some && !d.Encrypted
			if all = append(all, d); d.Problem != "" {
				damage = errDamaged
			}
		}
		return damage
	})
	if err == errDamaged { //nolint:errorlint // the bare sentinel, for which Problem has the details
		err = nil
	}
	return all, err
}

// checkStart is for a timeline whose own object, with this ID, disagrees with another of its objects.
// It blames the former if the full copies and both ends of the log agree with each other.
func (b *Backup) checkStart(ctx context.Context, t *objects, id string) error {
	var names []string
	for _, c := range t.fulls {
		names = append(names, c.name())
	}
	if len(t.log) > 0 {
		names = slices.Compact(append(names, t.log[0].name, t.log[len(t.log)-1].name))
	}
	votes := make(map[string]int)
	for _, name := range names {
		frames, err := b.frames(ctx, name)
		if err != nil && !errors.Is(err, errDamaged) {
			return err
		}
		if len(frames) > 0 {
			votes[frames[0].ID]++
		}
	}
	for other, n := range votes {
		if len(votes) == 1 && other != id && n > 1 {
			return damaged(fmt.Sprintf(timelineName, t.number), "it belongs to another backup than the timeline's other objects: if those are yours, move it away")
		}
	}
	return nil
}

func (b *Backup) describe(ctx context.Context, t *objects) (Timeline, error) {
	start, startErr := b.named(ctx, fmt.Sprintf(timelineName, t.number))
	d := Timeline{Number: t.number, Reason: start.Reason, Bytes: t.bytes, start: start.header, tip: start.header}
	var tipErr error
	if len(t.log) > 0 {
		last := t.log[len(t.log)-1]
		var frames []frame
		frames, tipErr = b.frames(ctx, last.name)
		if len(frames) > 0 && startErr == nil && frames[0].ID != start.ID {
			if startErr = b.checkStart(ctx, t, start.ID); startErr != nil {
				start, d.start, d.Reason = frame{}, header{}, ""
			}
		}
		if len(frames) > 0 && startErr == nil && (frames[0].ID != start.ID || frames[0].After.Position+1 != last.first) {
			frames, tipErr = nil, damaged(last.name, "it has the content of another object")
		}
		if len(frames) > 0 {
			d.tip = frames[len(frames)-1].header
		}
	}
	for _, err := range []error{startErr, tipErr} {
		if err != nil && !errors.Is(err, errDamaged) {
			return d, err
		} else if err != nil {
			d.Problem = err.Error()
		}
	}
	d.Newest, d.Encrypted = Moment{d.tip.Revision, time.Unix(d.tip.Time, 0)}, d.tip.Keys != ""
	if tipErr != nil && d.tip.End == start.End && len(t.log) > 1 { // the window ends with the previous object
		if frames, _ := b.frames(ctx, t.log[len(t.log)-2].name); len(frames) > 0 && frames[0].ID == start.ID {
			last := frames[len(frames)-1]
			d.Newest = Moment{last.Revision, time.Unix(last.Time, 0)}
		}
	}
	if len(t.fulls) > 0 || start.Parent != (parent{}) {
		copies, err := b.copies(ctx, t)
		if err != nil {
			return d, err
		}
		if len(copies) > 0 {
			d.Oldest = Moment{copies[0].revision, time.Unix(copies[0].time, 0)}
		}
	}
	for _, f := range t.fulls {
		m := Moment{f.revision, time.Unix(f.time, 0)}
		if d.FullCopies = append(d.FullCopies, m); m.Revision > d.Newest.Revision || m.Revision == d.Newest.Revision && m.Time.After(d.Newest.Time) {
			d.Newest = m
		}
	}
	return d, nil
}

// consistently runs read again if it found damage while a server was merging or removing objects.
func (b *Backup) consistently(ctx context.Context, read func() error) error {
	for try := 0; ; try++ {
		err := read()
		if !errors.Is(err, errDamaged) || try == 3 {
			return err
		}
		before := b.sizes
		if listErr := b.list(ctx); listErr != nil {
			return listErr
		}
		if maps.Equal(before, b.sizes) {
			return err
		}
	}
}
