package health

import (
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/storage/driver"
)

func TestLongestRetention(t *testing.T) {
	long := []byte(`{"object_history":{"retention_seconds":7200}}`)
	for name, c := range map[string]struct {
		other driver.Instance
		want  time.Duration // 0 if unknown
	}{
		"longer":       {driver.Instance{Facts: long}, 2 * time.Hour},
		"stopped":      {driver.Instance{Facts: long, Silent: time.Minute}, time.Hour},
		"also lowered": {driver.Instance{Facts: []byte(`{"object_history":{"retention_seconds":60,"retention_in_force_seconds":7200}}`)}, time.Hour},
		"no flag":      {driver.Instance{Facts: []byte(`{"object_history":{}}`)}, 0},
		"starting":     {driver.Instance{}, 0},
	} {
		if got, known := longestRetention(time.Hour, []driver.Instance{c.other}); got != c.want || known != (c.want != 0) {
			t.Errorf("%s: got %v, %t", name, got, known)
		}
	}
}
