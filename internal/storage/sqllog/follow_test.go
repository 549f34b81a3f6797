package sqllog

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestPollMeasuresOutage: an outage counts from the first question without an answer, and ends soon after the database is back.
func TestPollMeasuresOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const interval, timeout = 4 * time.Second, 5 * time.Second
		back := time.Now().Add(time.Minute)
		p := Poll{
			Status: NewStatus(), Logger: testaid.NoLog(),
			Final: func(error) bool { return false },
			Wait:  func(eventlog.Position) time.Duration { return interval },
			Head: func(context.Context) (eventlog.Position, error) {
				if left := time.Until(back); left > 0 {
					time.Sleep(min(left, timeout))
					return 0, errors.New("connection refused")
				}
				return 1, nil
			},
		}
		done := make(chan error, 1)
		t.Cleanup(func() { testaid.Must(t, <-done) })
		go func() { done <- p.Run(t.Context(), func(eventlog.Position) {}) }()
		time.Sleep(time.Until(back))
		if got := p.Status.Outage(); got != time.Minute-interval {
			t.Errorf("the outage has lasted %v", got)
		}
		time.Sleep(LastPause)
		synctest.Wait()
		if got := p.Status.Outage(); got != 0 {
			t.Errorf("after its end, the outage has lasted %v", got)
		}
	})
}
