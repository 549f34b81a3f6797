package scheduled

import (
	"context"
	"io/fs"
	"testing"
	"testing/synctest"
	"time"
)

// absent is a place that hangs or fails until a time.
type absent struct {
	Place
	until time.Time
	hangs bool
}

func (a absent) Try(context.Context) error {
	if a.hangs {
		time.Sleep(time.Until(a.until))
	}
	if time.Now().Before(a.until) {
		return fs.ErrPermission
	}
	return nil
}

func TestUnusablePlaceIsReported(t *testing.T) {
	for _, hangs := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, "@every 1d", "7")
			f.put(t, name(ourID, 2, time.Now()))
			f.opt.Place = absent{f.opt.Place, time.Now().Add(5 * time.Minute), hangs}
			during := make(chan float64, 1)
			time.AfterFunc(15*time.Second, func() { during <- f.metric(t, "unusable") })
			f.run(t, 7*time.Minute)
			if during, after, lines := <-during, f.metric(t, "unusable"), f.logged("backups will fail"); during != 1 || after != 0 || lines != 1 {
				t.Errorf("hangs: %t: the metric is %v, then %v, with %d log lines", hangs, during, after, lines)
			}
		})
	}
}
