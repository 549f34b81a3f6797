package scheduled

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

var today = time.Date(2030, 6, 1, 12, 0, 0, 0, time.UTC)

// onWrongClocks runs a test that boots with a wrong date. step sets the clock to today.
func onWrongClocks(t *testing.T, test func(t *testing.T, step func())) {
	defer func(old func() time.Time) { wallClock = old }(wallClock)
	for _, boot := range []time.Time{time.Unix(20, 0), today.Add(-30 * day)} {
		synctest.Test(t, func(t *testing.T) {
			var offset atomic.Int64
			offset.Store(int64(time.Until(boot)))
			wallClock = func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
			test(t, func() { offset.Store(int64(time.Until(today))) })
		})
	}
}

func TestClockStepExpiresNothing(t *testing.T) {
	for _, earlier := range []int64{0, 5} {
		onWrongClocks(t, func(t *testing.T, step func()) {
			f := newFixture(t, "@every 1h", "7d")
			for i := range earlier {
				f.put(t, name(ourID, i+2, today.Add(time.Duration(i-5)*day)))
			}
			time.AfterFunc(270*time.Minute, step)
			f.run(t, 8*time.Hour)
			if earlier > 0 { // their dates expose the wrong ones even after a restart
				f.run(t, 2*time.Hour)
			}
			if got := f.files(t); len(got) != int(earlier)+f.written {
				t.Errorf("of %d and %d backups, these are left: %q", earlier, f.written, got)
			}
		})
	}
}

func TestClockStepKeepsSchedule(t *testing.T) {
	for age, want := range map[time.Duration]int{time.Hour: 0, 2 * day: 1} {
		onWrongClocks(t, func(t *testing.T, step func()) {
			f := newFixture(t, "@every 1d", "7")
			f.put(t, name(ourID, 2, today.Add(-age)))
			time.AfterFunc(20*time.Second, step)
			f.run(t, 25*time.Second)
			last := f.metric(t, "last_success_timestamp_seconds")
			if f.written != want || last < seconds(today.Add(-time.Hour)) || f.metric(t, "future") != 0 {
				t.Errorf("after a backup of age %v: %d new ones, the newest at %.0f", age, f.written, last)
			}
		})
	}
}

func TestClockStepDoesNotAgeBackup(t *testing.T) {
	onWrongClocks(t, func(t *testing.T, step func()) {
		f := newFixture(t, "@every 1d", "7")
		f.run(t, 2*time.Minute)
		step()
		if last, age := f.metric(t, "last_success_timestamp_seconds"), f.metric(t, "age_seconds"); last != seconds(today)-60 || age != 60 {
			t.Errorf("the backup is from %.0f, and %.0f s old", last, age)
		}
	})
}

func TestWrongClockIsNoDataLoss(t *testing.T) {
	onWrongClocks(t, func(t *testing.T, step func()) {
		f := newFixture(t, "@every 1d", "7")
		f.opt.Origin = &Origin{
			Oldest:   func(context.Context) (int64, time.Time, error) { return 2, today.Add(-time.Hour), nil },
			Revision: func() int64 { return f.revision },
			Restore:  func(string) string { return "" },
		}
		f.run(t, 2*time.Minute)
		step()
		f.run(t, 2*time.Minute)
		if got := f.files(t); f.metric(t, "unconfirmed") != 0 || len(got) == 0 || slices.ContainsFunc(got, IsAuxiliary) {
			t.Errorf("the data's own backup is taken for that of lost data: %q", got)
		}
	})
}
