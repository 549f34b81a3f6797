package continuous

import (
	"context"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// watchLeader logs an error while another server leads and changes do not reach the backup. That
// server may lack the flag, or have another location, and then cannot know that it should ship here.
func (s *Shipper) watchLeader(ctx context.Context) {
	for shipped := eventlog.Position(0); ; {
		due := s.Store.Position()
		if !jobs.Sleep(ctx, s.offDutyPause) {
			return
		}
		leads, err := s.Leads()
		if leads || err != nil || shipped >= due {
			continue
		}
		if shipped, err = (&Backup{bucket: s.Bucket}).shipped(ctx); shipped < due && ctx.Err() == nil {
			log := s.Log
			if err != nil {
				log = log.WithError(err)
			}
			log.Error("changes do not reach the continuous backup: give every server the same --continuous-backup, and run keelson status")
		}
	}
}

// shipped lists the backup, and returns the end of its newest timeline.
func (b *Backup) shipped(ctx context.Context) (eventlog.Position, error) {
	newest, err := b.listNewest(ctx)
	return newest.tip.End.Position, err
}

// finishOffDuty reports whether the backup has the urgent changes of a stopping server that does
// not lead. The leader may have stopped first, and a successor takes seconds. So if nobody ships
// them in time, this server does: its claim makes that as safe as a change of leader.
func (s *Shipper) finishOffDuty(ctx context.Context) bool {
	head := s.Store.Position()
	if !s.Shared || head == 0 {
		return true
	}
	b, err := &Backup{bucket: s.Bucket}, error(nil)
	tick := min(s.Interval, time.Second) / 2
	for try := 0; ctx.Err() == nil; try++ {
		var shipped eventlog.Position
		shipped, err = b.shipped(ctx)
		if urgent, _ := s.Tap.pending(shipped); err == nil && (shipped >= head || !urgent) {
			return true
		}
		if try == offDutyTries {
			break
		}
		jobs.Sleep(ctx, tick)
	}
	if err == nil {
		err = s.shipRest(ctx, b)
	}
	if err != nil {
		s.Log.WithError(err).Warn("this server cannot ship the remaining changes")
	}
	return err == nil
}

// offDutyTries gives a running leader two intervals.
const offDutyTries = 4

// shipRest continues the newest timeline. It begins none, since there is no time for a full copy.
func (s *Shipper) shipRest(ctx context.Context, b *Backup) error {
	last := &Shipper{Options: s.Options} // without a keeper
	last.progress.Store(&progress{next: make(chan struct{})})
	defer last.release(ctx)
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
