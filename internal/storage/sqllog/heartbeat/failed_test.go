package heartbeat

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Galera reports an aborted transaction once, and then runs statements outside of it.
func TestFailedHeartbeatEndsTheWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		aborted := errors.New("aborted")
		var sent atomic.Int64
		h := Start(func(context.Context) error {
			if sent.Add(1) == 1 {
				return aborted
			}
			return nil
		})
		time.Sleep(Limit())
		err := h.Do(t.Context(), func() error {
			t.Error("a statement ran after the transaction had ended")
			return nil
		})
		if !errors.Is(err, aborted) {
			t.Errorf("Do: %v", err)
		}
		if err := h.Finish(t.Context()); !errors.Is(err, aborted) {
			t.Errorf("Finish: %v", err)
		}
	})
}
