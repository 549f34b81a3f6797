package continuous

import (
	"fmt"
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
