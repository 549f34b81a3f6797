package continuous

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestKeepAll(t *testing.T) {
	now, sizes := time.Now(), map[string]int64{fmt.Sprintf(timelineName, 1): 1}
	for day := range 5 {
		sizes[fullCopy{timeline: 1, position: int64(day), time: now.AddDate(0, 0, day-4).Unix()}.name()] = 1
	}
	for keep, want := range map[bool]int{false: 3, true: 0} {
		s := &Shipper{Options: Options{Retention: time.Hour, Now: time.Now, KeepAll: func() bool { return keep }}}
		if got := s.expired(&Backup{listing: parseListing(sizes)}); len(got) != want {
			t.Errorf("KeepAll %v: %q expire, want %d", keep, got, want)
		}
	}
}

func TestLongestRetentionApplies(t *testing.T) {
	now, sizes := time.Now(), map[string]int64{fmt.Sprintf(timelineName, 1): 1}
	for day := range 5 {
		sizes[fullCopy{timeline: 1, position: int64(day), time: now.AddDate(0, 0, day-4).Unix()}.name()] = 1
	}
	for other, want := range map[time.Duration]int{0: 3, time.Minute: 3, 60 * time.Hour: 1, 200 * time.Hour: 0} {
		s := &Shipper{Options: Options{Retention: time.Hour, Now: time.Now, Longest: func() time.Duration { return other }}}
		if got := s.expired(&Backup{listing: parseListing(sizes)}); len(got) != want {
			t.Errorf("beside a retention of %v: %q expire, want %d", other, got, want)
		}
	}
}

func TestHeldTimeline(t *testing.T) {
	now, sizes := time.Now(), map[string]int64{}
	for day := range 5 {
		sizes[fullCopy{timeline: int64(day + 1), time: now.AddDate(0, 0, day-4).Unix()}.name()] = 1
		sizes[fmt.Sprintf(logName, day+1, 1)] = 1
	}
	s := &Shipper{Options: Options{Retention: time.Hour, Now: time.Now, Held: func(timeline int64) bool { return timeline == 2 }}}
	if got := s.expired(&Backup{listing: parseListing(sizes)}); len(got) != 4 || strings.Contains(fmt.Sprint(got), "t00000002") {
		t.Errorf("%q expire, want the timelines 1 and 3", got)
	}
}
