package patience

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/storage/driver"
)

const s = time.Second

// call waits for a commit, and returns how long it has waited.
func call(t *testing.T, g *Grace, commit time.Duration) (time.Duration, error) {
	began := time.Now()
	err := g.Call(t.Context(), 5*s, func(ctx context.Context, timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		select {
		case <-time.After(commit):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	return time.Since(began), err
}

func TestGrace(t *testing.T) {
	const never = time.Hour
	for name, c := range map[string]struct {
		before, pause, commit time.Duration // the previous commit, the time since, and this one
		silent                time.Duration // when a poll fails
		took                  time.Duration
		err                   error
	}{
		"a healthy database goes silent": {s / 100, 0, never, never, 5 * s, context.DeadlineExceeded},
		"commits are slow":               {3 * s, 0, 9 * s, never, 9 * s, nil},
		"first in the queue, then last":  {3 * s, 0, 18 * s, never, 18 * s, nil},
		"the last call timed out":        {never, 0, 12 * s, never, 12 * s, nil},
		"a commit hangs":                 {3 * s, 0, never, never, 23 * s, context.DeadlineExceeded},
		"commits were slow long ago":     {3 * s, time.Minute, never, never, 5 * s, context.DeadlineExceeded},
		"a slow database goes silent":    {4 * s, 0, never, 6 * s, 6 * s, ErrSilent},
		"a poll fails early":             {4 * s, 0, never, s, 5 * s, ErrSilent},
		"a slow database is silent":      {4 * s, 0, never, 0, 5 * s, context.DeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			health := driver.NewHealth()
			g := NewGrace(health.Answers)
			_, _ = call(t, g, c.before)
			time.Sleep(c.pause)
			defer time.AfterFunc(c.silent, func() { health.Set(false) }).Stop()
			synctest.Wait()
			if took, err := call(t, g, c.commit); took != c.took || !errors.Is(err, c.err) {
				t.Errorf("%s: %v after %v", name, err, took)
			}
		})
	}
}

func TestOvertime(t *testing.T) {
	for name, c := range map[string]struct {
		connection int64         // of the polls
		polls      time.Duration // how long they are answered
		want       time.Duration
	}{
		"a slow commit":            {2, time.Hour, 15 * s},
		"a silent primary":         {2, 0, 5 * s},
		"a new primary":            {3, time.Hour, 5 * s},
		"slow, and then it's gone": {2, 6 * s, 8250 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			g, began := NewGrace(driver.NewHealth().Answers), time.Now()
			timed, cancel := context.WithTimeout(t.Context(), 5*s)
			defer cancel()
			ctx, end := g.Overtime(timed, 2)
			defer end()
			for ctx.Err() == nil {
				if time.Since(began) < c.polls {
					g.Heard(c.connection)
				}
				jobs.Sleep(ctx, 700*time.Millisecond)
			}
			if took := time.Since(began); took != c.want || !errors.Is(ctx.Err(), context.DeadlineExceeded) {
				t.Errorf("%s: %v after %v", name, ctx.Err(), took)
			}
		})
	}
}
