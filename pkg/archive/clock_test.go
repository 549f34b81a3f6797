package archive

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestClockStepExpiresNothing(t *testing.T) {
	defer func() { wallClock = time.Now }()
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
			for _, clock := range c.clocks {
				offset := time.Until(clock)
				wallClock = func() time.Time { return time.Now().Add(offset) }
				if a == nil || c.restart {
					a, _ = start(t, blobs, options(), revision)
				}
				revision += 10
				compact(t, a, revision)
			}
			expect(t, blobs, revision, 0, seqs(1, revision))
			time.Sleep(61 * time.Minute)
			a.tidy(t.Context())
			expect(t, blobs, revision, revision, nil)
		})
	}
}
