package waiting

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		r := NewReporter(&out)
		ctx := With(t.Context(), r)
		after := func(d time.Duration, want string) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			r.mu.Lock()
			defer r.mu.Unlock()
			if out.String() != want {
				t.Errorf("got %q, want %q", out.String(), want)
			}
			out.Reset()
		}
		moving := For(ctx, "a disk")
		for range 5 {
			after(3*time.Second, "")
			moving.Progress()
		}
		moving.End()

		first, second, unreported := For(ctx, "a server"), For(ctx, "a server"), For(t.Context(), "nothing")
		after(4*time.Second, "keelson: waiting for a server (4s so far)\n")
		after(32*time.Second, "keelson: waiting for a server (36s so far)\n")
		first.End()
		second.End()
		unreported.End()
		after(time.Hour, "")

		retry := Since(ctx, time.Now().Add(-3*time.Second), "a leader")
		defer retry.End()
		after(time.Second, "keelson: waiting for a leader (4s so far)\n")
	})
}
