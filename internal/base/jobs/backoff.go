package jobs

import (
	"context"
	"iter"
	"time"
)

// Backoff is a pause that doubles from First to Last.
type Backoff struct{ First, Last time.Duration }

// After returns the pause that follows this one. After 0, that is First.
func (b Backoff) After(pause time.Duration) time.Duration { return min(max(2*pause, b.First), b.Last) }

// Nth returns the pause after n failures in a row.
func (b Backoff) Nth(n int) (pause time.Duration) {
	for ; n > 0 && pause < b.Last; n-- {
		pause = b.After(pause)
	}
	return pause
}

// Attempts yields the number of each attempt: the first at once, and the others after their pauses, until ctx ends.
func (b Backoff) Attempts(ctx context.Context) iter.Seq[int] {
	return func(yield func(int) bool) {
		for n := 1; yield(n); n++ {
			if !Sleep(ctx, b.Nth(n)) {
				return
			}
		}
	}
}
