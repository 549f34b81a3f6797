package scheduled

import (
	"context"
	"os"
	"path/filepath"
	"slices"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/storage/space/headroom"
)

// makeRoom removes the oldest backups until the rest, and a new one of the given size, leave the
// disk its headroom. The newest always stays. It reports whether the retention would have kept any of them.
func (b *Backups) makeRoom(ctx context.Context, size int64) (early bool) {
	local := b.opt.OnNodeDisk != nil && b.id != ""
	if local {
		b.promptly(func() { local = b.opt.OnNodeDisk() })
	}
	if !local || b.opt.Doubt() != "" {
		return false
	}
	found, err := b.list(ctx)
	if err != nil {
		return false // the next backup reports it
	}
	if b.opt.Origin != nil { // those that are ahead may be the only copy of lost writes
		found = slices.DeleteFunc(found, func(s inventory.Snapshot) bool { return s.Revision > b.opt.Origin.Revision() })
	}
	found = slices.DeleteFunc(found, b.isHeld)
	dir, sizes, used := b.opt.Place.String(), make(map[inventory.Snapshot]int64), int64(0)
	for _, s := range found {
		if info, err := os.Stat(filepath.Join(dir, b.opt.FileName(b.stored(s)))); err == nil {
			sizes[s] = info.Size()
			used += info.Size()
		}
	}
	for allowance := headroom.Snapshots.Allowance(dir, used); len(found) > 1 && used+size > allowance; found = found[1:] {
		name := b.stored(found[0])
		if err := b.opt.Place.Remove(ctx, name); err != nil {
			b.removalFailed(ctx, "an old backup could not be removed to free disk space: "+name, err)
			break
		}
		used -= sizes[found[0]]
		b.opt.Metrics.setOldest(found[1:])
		if count := b.opt.Retention.Count; count == 0 || size == 0 || len(found) < count {
			early = true
			b.opt.Metrics.crowded.Set(1)
			b.log.WithField("name", name).Warn("the oldest backup was removed early, because the disk is short of space")
		}
	}
	return early
}
