package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/storage/driver"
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
	snapshot, _ := f.Snapshot(f.start.Record, time.Time{})
	timeline, _ := f.TimelineOf(f.start.Record)
	times := []time.Time{snapshot.Time, timeline.Newest}
	if f.start.Reset { // it outranks the backups that other nodes made before it
		times = append(times, f.Own(s.writer).Since)
	}
	return slices.MaxFunc(times, time.Time.Compare), true, nil
}
