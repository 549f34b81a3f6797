package store

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
)

// TestTimes: what is written has the time of the clock. When the clock is set back, times
// stay where they are, unless the clock was wrong by more than a day.
func TestTimes(t *testing.T) {
	var now atomic.Int64
	disk := new(memlog.Disk)
	opt := Options{Now: func() time.Time { return time.Unix(now.Load(), 0) }}
	f := open(t, disk, opt)
	const begin = 1_800_000_000
	for i, at := range []int64{begin, begin + 5, begin + 2, begin + 6, begin + 3*maxClockSkew, begin + 7} {
		if now.Store(at); i == 2 { // the log knows the time, not the process
			if err := f.stop(); err != nil {
				t.Fatal(err)
			}
			f = open(t, disk, opt)
		}
		f.put("a", "value")
	}
	var times []int64
	if _, err := disk.Open(nil).Load(t.Context(), func(r *eventlog.Record) error {
		times = append(times, r.Time-begin)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if want := []int64{0, 5, 5, 6, 3 * maxClockSkew, 7}; !slices.Equal(times, want) {
		t.Errorf("the times are %v, want %v", times, want)
	}
}
