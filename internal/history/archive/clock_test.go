package archive

import (
	"testing"
	"testing/synctest"
	"time"
)

type shiftedClock time.Duration

func (c *shiftedClock) Now() time.Time { return time.Now().Add(time.Duration(*c)) }

func TestClockStepExpiresNothing(t *testing.T) {
	today := time.Date(2030, 6, 1, 0, 0, 0, 0, time.UTC)
	epoch, lastMonth := time.Unix(20, 0), today.AddDate(0, -1, 0)
	for _, c := range []struct {
		clocks  []time.Time
		restart bool
	}{
		{[]time.Time{today, epoch, today}, true},
		{[]time.Time{today, lastMonth, today}, true},
		{[]time.Time{epoch, today}, true},
		{[]time.Time{lastMonth, today}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			blobs, revision := InDirectory(t.TempDir()), int64(0)
			var a *Archive
			opt, offset := options(), new(shiftedClock)
			opt.Clock = offset
			for _, clock := range c.clocks {
				*offset = shiftedClock(time.Until(clock))
				if a == nil || c.restart {
					a, _ = start(t, blobs, opt, revision)
				}
				revision += 10
				compact(t, a, revision)
			}
			expect(t, blobs, revision, 0, seqs(1, revision))
			time.Sleep(61 * time.Minute)
			_ = a.tidy(t.Context())
			expect(t, blobs, revision, revision, nil)
		})
	}
}
