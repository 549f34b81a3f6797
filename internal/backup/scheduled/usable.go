package scheduled

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// stallTime is how long the place may take for a trivial request.
const stallTime = 10 * time.Second

// try reports what would make the next backup fail.
func (b *Backups) try(ctx context.Context) {
	var err error
	b.promptly(func() { err = b.opt.Place.Try(ctx) })
	failed := err != nil && !errors.Is(err, objstore.ErrNotRemoved)
	if ctx.Err() != nil {
		return
	}
	wasUndeletable := b.opt.Metrics.undeletable.Swap(errors.Is(err, objstore.ErrNotRemoved))
	switch known := b.opt.Metrics.refused.Swap(failed); {
	case failed && !known:
		b.opt.Metrics.failures.Inc()
		b.log.WithError(err).Error("backups will fail: --snapshot-dir cannot be used")
	case !failed && err != nil && !wasUndeletable:
		b.log.WithError(err).Warn("old backups cannot be removed from --snapshot-dir")
	}
}

// retry repeats a try that has failed.
func (b *Backups) retry(ctx context.Context) {
	if b.opt.Metrics.refused.Load() {
		b.try(ctx)
	}
}

// watchMount tells a hung share from a long backup, since a call to a file system has no timeout.
// It leaves an idle share alone, whose disks may be asleep.
func (b *Backups) watchMount(ctx context.Context) {
	for dir := b.opt.Place.String(); filepath.IsAbs(dir); {
		if !jobs.Sleep(ctx, stallTime) {
			return
		}
		if !b.idle.Load() {
			b.promptly(func() { _, _ = durable.Free(dir) }) // the backup reports errors
		}
	}
}

// promptly makes a request, and reports the place as unusable while it is overdue.
func (b *Backups) promptly(request func()) {
	reported := make(chan struct{})
	timer := time.AfterFunc(stallTime, func() {
		defer close(reported)
		if b.opt.Metrics.stalled.Add(1) == 1 {
			b.log.Error("backups will fail: --snapshot-dir does not answer; check its mount or server")
		}
	})
	if request(); !timer.Stop() {
		<-reported
		b.opt.Metrics.stalled.Add(-1)
	}
}
