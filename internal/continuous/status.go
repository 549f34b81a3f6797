package continuous

import (
	"context"
	"errors"
	"slices"

	"github.com/keelson-io/keelson/pkg/eventlog"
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
			if i < 0 || all[i].Problem != "" || len(t.fulls) == 0 {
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

// checkWindow returns the first damage that it finds in a timeline that has a full copy.
func (b *Backup) checkWindow(ctx context.Context, t *objects) error {
	for _, c := range t.fulls {
		for i := range c.parts {
			if b.sizes[c.part(i)] == 0 {
				return damaged(c.part(i), "it is missing or empty")
			}
		}
	}
	end := eventlog.Position(t.fulls[0].position) // 0 after an object whose name does not show its end
	for i, o := range t.after(end) {
		if (i == 0 || end != 0) && o.first > end+1 {
			return damaged(o.name, "the batches %d to %d before it are missing", end+1, o.first-1)
		}
		end = o.last
	}
	last := t.fulls[len(t.fulls)-1]
	manifest, err := b.named(ctx, last.name())
	if err != nil || t != b.newest() {
		return err
	}
	return b.chain(ctx, t, manifest.ID, eventlog.Position(last.position), func(string, frame) error { return nil })
}
