package bump

import (
	"math"
	"testing"
	"time"
)

// Released versions have stored these gaps, and interpret them.
func TestSizes(t *testing.T) {
	for name, c := range map[string]struct {
		got, want int64
		restore   bool
	}{
		"failover":                  {Failover, 1_000_000, false},
		"lazy":                      {Lazy, 1_048_576, false},
		"repair":                    {Restore, 1_000_000_000, true},
		"backup from the future":    {ForAge(-time.Hour), 1_000_000_000, true},
		"backup of an hour ago":     {ForAge(time.Hour), 1_360_000_000, true},
		"first node":                {ForCluster(ForAge(time.Hour)), 1_000_000_000_000, true},
		"another node, a day later": {ForCluster(ForAge(25 * time.Hour)), 1_000_000_000_000, true},
	} {
		if c.got != c.want || IsRestore(7, 7+c.got) != c.restore || (c.got%Lazy == 0) != (name == "lazy") {
			t.Errorf("%s: %d, want %d", name, c.got, c.want)
		}
	}
}

func TestAddLeavesRoom(t *testing.T) {
	if got, err := Add(1, 1<<62-1); got != 1<<62 || err != nil {
		t.Errorf("got %d, %v", got, err)
	}
	if _, err := Add(2, math.MaxInt64); err == nil {
		t.Error("the revision overflows")
	}
}
