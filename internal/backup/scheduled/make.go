package scheduled

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/wallclock"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/storage/space"
)

const notCleared = "temporary files of an interrupted backup could not be removed"

// backupLocked makes the backup that was due at a time, unless another process makes it while this one waits.
func (b *Backups) backupLocked(ctx context.Context, due time.Time) error {
	if b.opt.Lock == nil {
		return b.backup(ctx)
	}
	release, err := b.opt.Lock(ctx, 2*b.writeLimit()) // as long again to verify and keep it
	if err != nil {
		return err
	}
	defer release()
	// A process that was cut off from the others has got the lock only because none answered.
	if _, err := b.opt.Mine(); err != nil || b.exists(ctx, due) {
		return err
	}
	return b.backup(ctx)
}

// backup makes one backup, and removes older ones.
func (b *Backups) backup(ctx context.Context) error {
	start := time.Now()
	crowded := b.makeRoom(ctx, b.opt.Size())
	newest, contents, size, err := b.make(ctx)
	if err != nil {
		return err
	}
	took := time.Since(start)
	b.last = newest.Time
	if !b.origin.unconfirmed() {
		b.opt.Metrics.made.Store(new(b.stamps[newest]))
	}
	b.opt.Metrics.succeeded(size, took)
	if b.opt.Metrics.undeletable.Load() { // nothing may be due for removal
		b.try(ctx)
	}
	removed := b.expire(ctx, newest)
	b.opt.Metrics.crowded.Set(truth(b.makeRoom(ctx, 0) || crowded))
	b.log.WithFields(logrus.Fields{
		"name": b.opt.FileName(b.stored(newest)), "revision": contents.Revision, "records": contents.Records, "bytes": size,
		"took": took.Round(time.Millisecond).String(), "removed": removed,
	}).Info("backup done")
	if b.origin.unconfirmed() {
		b.warnOfNewData(ctx)
	}
	return nil
}

// make makes one backup, and removes none.
func (b *Backups) make(ctx context.Context) (made inventory.Snapshot, c Contents, size int64, err error) {
	if err := b.identify(ctx); err != nil {
		return made, c, 0, err
	}
	if err := durable.ClearWork(b.opt.Dir); err != nil {
		b.log.WithError(err).Warn(notCleared)
	}
	work, err := durable.NewWork(b.opt.Dir)
	if err != nil {
		return made, c, 0, err
	}
	defer func() {
		if removeErr := work.Remove(); err == nil && removeErr != nil {
			b.log.WithError(removeErr).Warn("a temporary file could not be removed")
		}
	}()
	// The data may be on the same disk, and a full disk would stop writes.
	if err := durable.CheckRoom(work.Dir, b.opt.Size(), cmp.Or(b.opt.Reserve, space.Spare(work.Dir))); err != nil {
		return made, c, 0, err
	}
	path := filepath.Join(work.Dir, "snapshot.db")
	if c, err = b.write(ctx, path); err != nil {
		return made, c, 0, fmt.Errorf("write the snapshot: %w", err)
	}
	read, err := b.opt.Verify(ctx, path)
	if err != nil {
		return made, c, 0, fmt.Errorf("verify the snapshot: %w", err)
	}
	if read != c {
		return made, c, 0, fmt.Errorf("verify the snapshot: %w: wrote %+v, read %+v", objstore.ErrMismatch, c, read)
	}
	info, err := os.Stat(path)
	if err != nil {
		return made, c, 0, err
	}
	made = inventory.Snapshot{ID: b.id, Revision: c.Revision, Time: wallClock().UTC().Truncate(time.Second)}
	stamp := wallclock.Mark(made.Time)
	if made.Time.Before(b.origin.data.Began) { // the clock is behind, and Judge would take it for a backup of lost data
		made.Time = b.origin.data.Began.UTC().Truncate(time.Second)
	}
	name := b.stored(made)
	if err := b.opt.Place.Keep(ctx, path, name); err != nil {
		b.failed[name] = true
		return made, c, 0, fmt.Errorf("keep the backup: %w", err)
	}
	delete(b.failed, name)
	b.stamps[made] = stamp
	return made, c, info.Size(), nil
}

func (b *Backups) writeLimit() time.Duration {
	return writeTime + time.Duration(b.opt.Size()/writeRate)*time.Second
}

// write writes a snapshot within a limited time.
func (b *Backups) write(ctx context.Context, path string) (Contents, error) {
	limit := b.writeLimit()
	bounded, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	c, err := b.opt.Write(bounded, path)
	if err != nil && bounded.Err() != nil && ctx.Err() == nil {
		err = fmt.Errorf("%w: more than %v: %w", errSlow, limit, err)
	}
	return c, err
}

// expire removes the backups that retention does not keep after newest was made. It
// returns how many. If one cannot be removed, it is tried again after the next backup.
func (b *Backups) expire(ctx context.Context, newest inventory.Snapshot) (removed int) {
	if why := b.opt.Doubt(); why != "" {
		b.log.Warn("old backups are not removed: " + why)
		return 0
	}
	found, err := b.list(ctx)
	if err != nil {
		b.removalFailed(ctx, "old backups are not removed: they could not be listed", err)
		return 0
	}
	old, ahead := b.opt.Retention.expired(found, newest, b.stamps)
	if len(old) > 0 && b.opt.Others != nil {
		for _, other := range b.opt.Others() {
			expired, _ := other.expired(found, newest, b.stamps)
			old = old[:min(len(old), len(expired))] // both begin with the oldest
		}
	}
	b.opt.Metrics.ahead.Set(float64(len(ahead)))
	if len(ahead) > 0 {
		b.log.WithFields(logrus.Fields{"backups": len(ahead), "newest": ahead[len(ahead)-1].String(), "revision": newest.Revision}).
			Warn("some backups have later revisions than the data: the data was replaced by other or older data, or has lost writes. They may be the only copy of those writes, and are kept only until the data reaches their revisions: move them elsewhere")
	}
	for _, n := range slices.DeleteFunc(old, b.isHeld) {
		if err := b.opt.Place.Remove(ctx, b.stored(n)); err != nil {
			b.opt.Metrics.undeletable.Store(true)
			b.removalFailed(ctx, "an old backup could not be removed; trying again after the next backup: "+b.stored(n), err)
			return removed
		}
		removed++
		found = slices.DeleteFunc(found, func(s inventory.Snapshot) bool { return s == n })
		b.opt.Metrics.setOldest(found)
	}
	if b.opt.ExpireEarlier != nil && !b.origin.unconfirmed() {
		earlier, err := b.opt.ExpireEarlier(ctx)
		removed += earlier
		if err != nil {
			b.removalFailed(ctx, "backups from before a restore could not be removed; trying again after the next backup", err)
		}
	}
	if err := b.opt.Place.Tidy(ctx, b.prefix()); err != nil {
		b.removalFailed(ctx, "the remains of interrupted backups could not be removed", err)
	}
	return removed
}

// removeFailed removes what failed attempts may have left. It repeats that for each
// name until it succeeds once: a server may have stored the backup although it gave no
// answer.
func (b *Backups) removeFailed(ctx context.Context) {
	for name := range b.failed {
		if err := b.opt.Place.Remove(ctx, name); err != nil {
			b.removalFailed(ctx, "the remains of a failed backup could not be removed; they do not count as a backup: "+name, err)
			return
		}
		delete(b.failed, name)
	}
}

func (b *Backups) removalFailed(ctx context.Context, what string, err error) {
	if ctx.Err() != nil { // the server stops
		return
	}
	b.opt.Metrics.removalFailures.Inc()
	b.log.WithError(err).Warn(what)
}
