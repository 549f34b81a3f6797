package jobs

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestLimiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		for i, step := range []struct {
			after, interval time.Duration
			reason          string
			want            bool
		}{
			{0, Never, "", true},
			{time.Hour, Never, "", false},
			{0, Never, "new", true},
			{59 * time.Second, time.Minute, "new", false},
			{time.Second, time.Minute, "new", true},
		} {
			Sleep(t.Context(), step.after)
			if got := l.Allow(step.reason, step.interval); got != step.want {
				t.Errorf("step %d: %t", i, got)
			}
		}
	})
}
