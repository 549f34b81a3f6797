package continuous

import (
	"fmt"
	"strings"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/keelson-io/keelson/internal/testaid"
)

func TestClockFarAheadExpiresNothing(t *testing.T) {
	m := newMemBucket()
	s := newServer(t, m, "a")
	s.Retention = 7 * 24 * time.Hour
	days := func(n int) {
		for range n {
			s.clock.Add(day)
			s.put("a", s.Now().String())
			s.sync()
		}
	}
	days(7)
	for _, jump := range []int64{365 * day, -365 * day} {
		s.clock.Add(jump)
		s.restart(s.Options)
		s.sync()
		for revision, want := range s.states {
			s.expect(Query{Revision: revision}, want)
		}
	}
	for _, jump := range []int64{0, 30 * day} { // the second is a real outage
		s.clock.Add(jump)
		if days(9); len(m.names(provenSuffix)) != 8 {
			t.Errorf("expiry has not resumed: %q", m.names(provenSuffix))
		}
	}
}

func TestClockThatWasAhead(t *testing.T) {
	s := newServer(t, newMemBucket(), "a")
	write := func(pause int64, value string) (int64, time.Time) {
		s.clock.Add(pause)
		revision := s.put("k", value)
		s.sync()
		return revision, s.Now()
	}
	old, before := write(0, "old")
	boot, ahead := write(7200, "boot")
	_, _ = write(-7100, "corrected")
	good, at := write(10, "good")
	bad, _ := write(10, "bad")
	last, _ := write(7000, "shortly before the time that was reached twice")
	_, _ = write(9000, "later")

	for when, revisions := range map[time.Time][2]int64{at: {good, old}, at.Add(time.Minute): {bad, old}} {
		_, err := read(t, s.Bucket, s.Keys, Query{At: when})
		expectError(t, err, fmt.Sprintf("--revision=%d if the clock was ahead and then corrected, or --revision=%d ", revisions[0], revisions[1]))
	}
	s.expect(Query{Revision: good}, s.states[good]) // as advised

	// boot may have been written at this time.
	src, err := read(t, s.Bucket, s.Keys, Query{At: before.Add(time.Minute)})
	testaid.Must(t, err)
	if dump(t, src) != s.states[old] || !strings.Contains(fmt.Sprint(src.Warnings), fmt.Sprint("changes after revision ", boot-1)) {
		t.Errorf("warnings: %q", src.Warnings)
	}
	src, err = read(t, s.Bucket, s.Keys, Query{At: ahead.Add(time.Minute)})
	testaid.Must(t, err)
	if dump(t, src) != s.states[last] || len(src.Warnings) > 0 {
		t.Errorf("after the clock has caught up: %q", src.Warnings)
	}
}

func TestClockStepDoesNotAgeTestRestore(t *testing.T) {
	s := newServer(t, newMemBucket(), "a")
	today := s.clock.Load()
	for _, boot := range []int64{today - 30*day, 20} {
		s.clock.Store(boot)
		s.restart(s.Options)
		s.put("a", "v")
		s.sync()
		s.clock.Store(today)
		var checked dto.Metric
		testaid.Must(t, s.Metrics.checked.Write(&checked))
		if age := today - int64(checked.GetGauge().GetValue()); age < 0 || age > day {
			t.Errorf("after a boot at %d, the test restore is %d s old", boot, age)
		}
	}
}
