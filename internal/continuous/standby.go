package continuous

import (
	"context"
	"fmt"
	"time"
)

// finishStandby reports whether the backup has the urgent changes of a stopping server that does
// not lead. The leader may have stopped first, and a successor takes seconds. So if nobody ships
// them in time, this server does: its claim makes that as safe as a change of leader.
func (s *Shipper) finishStandby(ctx context.Context) bool {
	head := s.Store.Position()
	if !s.Shared || head == 0 {
		return true
	}
	b, err := &Backup{bucket: s.Bucket}, error(nil)
	tick := min(s.Interval, time.Second) / 2
	for try := 0; ctx.Err() == nil; try++ {
		var newest Timeline
		if err = b.list(ctx); err == nil && b.newest() != nil {
			newest, err = b.describe(ctx, b.newest())
		}
		shipped := newest.tip.End.Position
		if urgent, _ := s.Tap.pending(shipped); err == nil && (shipped >= head || !urgent) {
			return true
		}
		if try == standbyTries {
			break
		}
		select {
		case <-time.After(tick):
		case <-ctx.Done():
		}
	}
	if err == nil {
		err = s.shipRest(ctx, b)
	}
	if err != nil {
		s.Log.WithError(err).Warn("this server cannot ship the remaining changes")
	}
	return err == nil
}

// standbyTries gives a running leader two intervals.
const standbyTries = 4

// shipRest continues the newest timeline. It begins none, since there is no time for a full copy.
func (s *Shipper) shipRest(ctx context.Context, b *Backup) error {
	last := &Shipper{Options: s.Options} // without a keeper
	last.progress.Store(&progress{next: make(chan struct{})})
	_, reason, err := last.survey(ctx, b)
	if err == nil && reason != "" {
		err = fmt.Errorf("the backup needs a new timeline: %s", reason)
	}
	if err == nil {
		err = last.attach(ctx)
	}
	if err == nil {
		err = last.ship(ctx, true, true)
	}
	return err
}
