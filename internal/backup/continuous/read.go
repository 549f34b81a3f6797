package continuous

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
)

// ErrOutside: the selected state has expired, or was never shipped.
var ErrOutside = errors.New("that state is outside the restorable window")

// Query selects a state. The zero value is the newest one.
type Query struct {
	Timeline int64     // 0: the newest one that has the state
	Revision int64     // the last state with this revision
	At       time.Time // the state at the end of this second

	// History adds every version from Since on. Reading begins at the newest full copy that is not
	// after the non-zero fields of Since, or at the oldest one.
	History bool
	Since   Moment

	Aside snapshot.Aside // for the downloaded segments

	skipGaps bool // the history may begin after damage
	proof    bool // a server's test restore
	exact    bool // the state at position, up to seq unless that is 0
	position eventlog.Position
	seq      int64
}

// wantsEnd reports whether q selects the last state of a timeline.
func (q Query) wantsEnd() bool { return q.Revision == 0 && q.At.IsZero() }

// wantsNewest reports whether q selects the last state of the whole backup.
func (q Query) wantsNewest() bool { return q.wantsEnd() && q.Timeline == 0 }

// before reports whether a full copy can be the base of the state.
func (q Query) before(f fullCopy) bool {
	return (q.Revision == 0 || f.revision <= q.Revision) && (q.At.IsZero() || f.time <= q.At.Unix())
}

// bases returns the full copies that can be used, the best first.
func (q Query) bases(t *objects, copies []fullCopy) []fullCopy {
	fulls := slices.DeleteFunc(slices.Clone(copies), func(f fullCopy) bool {
		return !q.before(f) || !q.At.IsZero() && slices.Contains(t.backdated, f)
	})
	since := Query{Revision: q.Since.Revision, At: q.Since.Time}
	for q.History && len(fulls) > 1 && (q.Since == Moment{} || !since.before(fulls[len(fulls)-1])) {
		fulls = fulls[:len(fulls)-1]
	}
	slices.Reverse(fulls)
	return fulls
}

// Read downloads and verifies the objects that q needs. Errors about damage name the last
// revision that can be restored.
func (b *Backup) Read(ctx context.Context, q Query) (src *Source, err error) {
	err = b.consistently(ctx, func() error {
		src, err = b.read(ctx, q)
		return err
	})
	if q.skipGaps = q.History && errors.Is(err, errDamaged); q.skipGaps {
		src, err = b.read(ctx, q)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", b.bucket, err)
	}
	if err := b.CheckVanished(); err != nil && !q.proof {
		src.Warnings = append(src.Warnings, err.Error())
	}
	return src, nil
}

// read returns the state from the newest timeline that has it.
func (b *Backup) read(ctx context.Context, q Query) (*Source, error) {
	var warnings []string
	for i, t := range slices.Backward(b.timelines) {
		if q.Timeline != 0 && t.number != q.Timeline {
			continue
		}
		bases, err := b.candidates(ctx, t, q)
		if err != nil {
			return nil, err
		}
		if len(bases) == 0 {
			if q.wantsEnd() {
				if err := b.checkSkipped(ctx, t, q); err != nil {
					return nil, err
				}
				warnings = append(warnings, fmt.Sprintf("timeline %d is newer, but has no complete full copy, so its changes cannot be restored", t.number))
			}
			continue
		}
		src, err := b.readTimeline(ctx, t, bases, q)
		if q.skipGaps && errors.Is(err, errDamaged) {
			src, err = b.readAfterDamage(ctx, t, bases[0], q, err)
		}
		if err != nil {
			return nil, err
		}
		src.Warnings = append(warnings, src.Warnings...)
		if src.state.Revision < q.Revision && !src.reached {
			_ = src.Close() // a temporary file
			continue
		}
		if err := b.checkResult(ctx, src, i, q); err != nil {
			return nil, errors.Join(err, src.Close())
		}
		return src, nil
	}
	return nil, b.explainMissing(q)
}

// candidates returns the full copies from which t can give the state, the best first.
func (b *Backup) candidates(ctx context.Context, t *objects, q Query) ([]fullCopy, error) {
	if bases := q.bases(t, t.fulls); len(bases) > 0 {
		return bases, nil
	}
	return b.standIn(ctx, t, q)
}

// checkSkipped is for a query of the end, and a timeline without a candidate. It returns an error if that is due to damage.
func (b *Backup) checkSkipped(ctx context.Context, t *objects, q Query) error {
	if err := b.lostCopy(t); err != nil && (q.Timeline == 0 || t == b.newest()) {
		if !slices.ContainsFunc(b.timelines, func(t *objects) bool { return len(t.fulls) > 0 }) {
			return advice.Hint(err, hintRemains)
		}
		return advice.Hint(err, hintEarlier)
	}
	if _, err := b.named(ctx, fmt.Sprintf(timelineName, t.number)); isUnreadable(err) { // it may name a parent state
		return advice.Hint(err, hintEarlier)
	}
	return nil
}

// checkResult compares src, which is from the timeline at index i, with the timelines around it.
func (b *Backup) checkResult(ctx context.Context, src *Source, i int, q Query) error {
	if !q.At.IsZero() && !src.reached && i+1 < len(b.timelines) {
		return b.checkGap(ctx, src, b.timelines[i+1], q)
	}
	if !q.wantsNewest() {
		return nil
	}
	if err := b.lostChanges(); err != nil && src.position == 0 && src.state.Revision <= 1 {
		return err
	}
	if i > 0 {
		b.warnOfRollback(ctx, src, b.timelines[i], b.timelines[i-1])
	}
	return nil
}

// explainMissing returns the error for a state that no timeline has.
func (b *Backup) explainMissing(q Query) error {
	switch {
	case q.Timeline != 0 && !slices.ContainsFunc(b.timelines, func(t *objects) bool { return t.number == q.Timeline }):
		return advice.Hint(fmt.Errorf("there is no timeline %d", q.Timeline), hintTimelines)
	case q.wantsNewest():
		return advice.Tag(errors.New("the backup has no complete full copy, so nothing can be restored"), ErrOutside)
	}
	return advice.Hint(ErrOutside, hintWindow)
}

// lostChanges is for a backup whose newest state is empty. It returns an error if there was more.
func (l listing) lostChanges() error {
	if _, used := l.sizes[usedName]; used {
		return fmt.Errorf("%w: all its changes are missing or were never uploaded, and only the empty state of its first start is left", errDamaged)
	}
	return nil
}

// WarnOfSnapshots adds a warning to src if the location has a scheduled snapshot that fits its query better.
func (b *Backup) WarnOfSnapshots(src *Source) {
	src.WarnOfSnapshots(inventory.Parse(maps.Keys(b.sizes)), "the same location")
}

// WarnOfSnapshots adds a warning if a location has a scheduled snapshot that fits the query better.
func (src *Source) WarnOfSnapshots(found inventory.Inventory, location string) {
	q := src.query
	best := found.Until(q.At).NewerThan(src.state.Revision, src.Time)
	if best != "" && q.Revision == 0 && q.Timeline == 0 {
		src.Warnings = append(src.Warnings, "the scheduled snapshot "+best+" in "+location+" is newer than the restored state")
	}
}

// warnOfRollback adds a warning if the previous timeline may have writes that t lacks. A restore
// does not need that timeline, so an unreadable one is ignored.
func (b *Backup) warnOfRollback(ctx context.Context, src *Source, t, previous *objects) {
	later, laterErr := b.describe(ctx, t)
	earlier, err := b.describe(ctx, previous)
	if warning := later.Lacks(earlier); warning != "" && err == nil && laterErr == nil {
		src.Warnings = append(src.Warnings, warning)
	}
}

// checkGap refuses a time after the end of src if the server is known to have had later changes.
// With a selected timeline, it only warns.
func (b *Backup) checkGap(ctx context.Context, src *Source, next *objects, q Query) error {
	if q.Timeline != 0 {
		if q.At.After(src.Time) {
			src.Warnings = append(src.Warnings, fmt.Sprintf("timeline %d ends before that time, so its last state is used", q.Timeline))
		}
		return nil
	}
	start, err := b.named(ctx, fmt.Sprintf(timelineName, next.number))
	if err != nil || !q.At.After(src.Time) {
		return err
	}
	if start.Reason == reasonGap || start.Reason == reasonDamaged || q.At.Unix() >= cmp.Or(start.Since, start.Time) {
		return src.withLastRestorable(fmt.Errorf("the backup has a gap at that time, before timeline %d: %s", next.number, start.Reason))
	}
	src.Warnings = append(src.Warnings, fmt.Sprintf("that time is between timelines %d and %d: the backup has no changes that were made between them", src.Timeline, next.number))
	return nil
}

// readAfterDamage reads a history from the first usable full copy after base. It drops the advice
// in damage, since a restore to the revision before the damage would discard intact changes.
func (b *Backup) readAfterDamage(ctx context.Context, t *objects, base fullCopy, q Query, damage error) (*Source, error) {
	for _, c := range t.fulls[slices.Index(t.fulls, base)+1:] {
		if !q.before(c) {
			continue
		}
		src, err := b.load(ctx, t, c, q)
		if errors.Is(err, errDamaged) {
			damage = err
			continue
		} else if err != nil {
			return nil, err
		}
		damage = fmt.Errorf("%w; the history is intact from revision %d, at %s",
			cmp.Or(errors.Unwrap(damage), damage), c.revision, time.Unix(c.time, 0).Format(time.RFC3339))
		if q.Since != (Moment{}) {
			return nil, errors.Join(damage, src.Close())
		}
		src.Warnings = append(src.Warnings, damage.Error()+", and earlier changes were left out")
		return src, nil
	}
	return nil, damage
}

// readTimeline falls back to an older full copy if one is damaged, and finally to the parent state.
func (b *Backup) readTimeline(ctx context.Context, t *objects, bases []fullCopy, q Query) (*Source, error) {
	var warnings []string
	const viaParent = "; the earlier timeline that it was restored from and the log were used instead"
	if lost := b.lostCopy(t); lost != nil {
		warnings = append(warnings, lost.Error()+viaParent)
	}
	for i := 0; ; i++ {
		src, err := b.load(ctx, t, bases[i], q)
		if err == nil {
			src.Warnings = append(warnings, src.Warnings...)
			return src, nil
		}
		if !errors.Is(err, errBadCopy) {
			return nil, err
		}
		if i < len(bases)-1 {
			warnings = append(warnings, err.Error()+"; an earlier one and the log were used instead")
			continue
		}
		if slices.Contains(t.fulls, bases[i]) {
			last, parentErr := b.standIn(ctx, t, q)
			if parentErr != nil {
				return nil, errors.Join(err, parentErr)
			}
			if bases = append(bases, last...); len(last) > 0 {
				warnings = append(warnings, err.Error()+viaParent)
				continue
			}
		}
		return nil, fmt.Errorf("%w; timeline %d has no earlier full copy, so none of its revisions up to that state can be restored", err, t.number)
	}
}
