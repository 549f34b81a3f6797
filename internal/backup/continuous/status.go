package continuous

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// Status is Timelines with a closer look for problems. It also reports the missing objects that the
// listing reveals, and reads the log that a restore of the newest state needs.
func (b *Backup) Status(ctx context.Context) (all []Timeline, err error) {
	err = b.consistently(ctx, func() (damage error) {
		if all, err = b.Timelines(ctx); err != nil {
			return err
		}
		for _, t := range b.timelines {
			i := slices.IndexFunc(all, func(d Timeline) bool { return d.Number == t.number })
			if i < 0 || all[i].Problem != "" {
				continue
			}
			if j := slices.IndexFunc(t.orphans, b.verified); j >= 0 {
				all[i].Problem, damage = missingManifest(t.orphans[j]).Error(), errDamaged
			}
			if !all[i].Restorable() {
				continue
			}
			if err := b.checkWindow(ctx, t); errors.Is(err, errDamaged) {
				all[i].Problem, damage = err.Error(), errDamaged
			} else if err != nil {
				return err
			}
		}
		if last, lost := len(all)-1, b.lostChanges(); lost != nil && last >= 0 && all[last].Empty() && len(all[last].FullCopies) > 0 {
			all[last].Problem, damage = lost.Error(), errDamaged
		}
		return damage
	})
	if err == errDamaged { //nolint:errorlint // the bare sentinel, for which Problem has the details
		err = nil
	}
	return all, err
}

// checkWindow returns the first damage that it finds in a timeline that is restorable.
func (b *Backup) checkWindow(ctx context.Context, t *objects) error {
	copies, err := b.copies(ctx, t)
	if err != nil || len(copies) == 0 {
		return err
	}
	for _, c := range t.fulls {
		if _, err := b.manifest(ctx, c); err != nil { // otherwise a foreign copy makes the log look foreign
			return err
		}
		if _, _, err := b.checkCopy(ctx, c); err != nil {
			return err
		}
	}
	end := eventlog.Position(copies[0].position) // 0 after an object whose name does not show its end
	for i, o := range t.after(end) {
		if (i == 0 || end != 0) && o.first > end+1 {
			return damaged(o.name, "the batches %d to %d before it are missing", end+1, o.first-1)
		}
		if o.size == 0 && len(b.pieces[o.name]) == 0 {
			return damaged(o.name, "it is truncated")
		}
		end = o.last
	}
	last, name := copies[len(copies)-1], fmt.Sprintf(timelineName, t.number)
	if len(t.fulls) > 0 {
		name = last.name()
	}
	manifest, err := b.named(ctx, name)
	if err != nil {
		return err
	}
	after := eventlog.Position(last.position)
	if t != b.newest() { // the names of merged objects were checked above
		for _, o := range t.log {
			after = max(after, o.last)
		}
	}
	return b.chain(ctx, t, manifest.ID, after, func(string, frame) error { return nil })
}
