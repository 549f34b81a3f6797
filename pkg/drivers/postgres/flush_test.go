package postgres

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestWhichAppendsFlush: an append is sent every 10 ms for a second, in each phase of a database's life.
func TestWhichAppendsFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		times := commitTimes{slow: slowFlushes}
		for _, phase := range []struct {
			name        string
			took        func(flush int) time.Duration
			least, most int
		}{
			{"slow from the start", func(int) time.Duration { return 3 * time.Millisecond }, 100, 100},
			{"quick", func(int) time.Duration { return time.Millisecond }, 10, 11},
			{"quick, on a busy processor", func(flush int) time.Duration { return time.Duration(flush%2) * 5 * time.Millisecond }, 10, 11},
			{"slow again", func(int) time.Duration { return 3 * time.Millisecond }, 70, 100},
		} {
			flushes := 0
			for range 100 {
				if times.wantsFlush() {
					times.note(phase.took(flushes))
					flushes++
				}
				time.Sleep(10 * time.Millisecond)
			}
			if flushes < phase.least || flushes > phase.most {
				t.Errorf("%s: %d appends have a flush", phase.name, flushes)
			}
		}
	})
}
