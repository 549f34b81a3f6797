package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// FindBackup implements driver.Config.FindBackup.
func (s *Service) FindBackup(ctx context.Context) (written time.Time, exists bool, err error) {
	f, err := within(ctx, time.Minute, s.findBackup)
	switch {
	case errors.Is(err, errFirstStart):
		return written, false, nil
	case errors.Is(err, ErrForeign), errors.Is(err, ErrLogLacks):
		return written, true, fmt.Errorf("--restore-if-empty: %w", err)
	case errors.Is(err, errNoAnswer):
		return written, false, advice.Tag(fmt.Errorf("--restore-if-empty: %s: %w", s.stores()[0], err), driver.ErrUnavailable)
	case err != nil:
		return written, false, fmt.Errorf("--restore-if-empty: %w", err)
	}
	snapshot := s.newestUndamaged(ctx, f)
	timeline, _ := f.TimelineOf(f.start.Record)
	times := []time.Time{snapshot.Time, timeline.Newest}
	if f.start.Reset { // it outranks the backups that other nodes made before it
		times = append(times, f.Own(s.writer).Since)
	}
	return slices.MaxFunc(times, time.Time.Compare), true, nil
}

// newestUndamaged returns the snapshot by which a node ranks. Each node may have its own directory, so a damaged file there
// must not outrank another node's sound one. All nodes find the same objects in a bucket, which are therefore not fetched.
func (s *Service) newestUndamaged(ctx context.Context, f *found) inventory.Snapshot {
	for _, name := range f.NewestFirst(f.start.Record) {
		if path := f.Files[name]; objstore.IsS3(path) || !s.isDamaged(ctx, path) {
			return name
		}
	}
	return inventory.Snapshot{}
}

// isDamaged reads a snapshot only once, since a waiting node asks every few seconds.
func (s *Service) isDamaged(ctx context.Context, path string) bool {
	if damaged, known := s.damaged.Load(path); known {
		return damaged.(bool)
	}
	damaged, _ := objstore.Await(ctx, func() (bool, error) { // the restore reports other failures
		file, err := s.openSnapshot(ctx, path)
		if err == nil {
			_ = file.Close() // only read
		}
		if err == nil || isLost(err) {
			s.damaged.Store(path, err != nil)
		}
		return isLost(err), nil
	})
	return damaged
}
