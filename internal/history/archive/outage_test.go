package archive

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// awayEditor fails with err until a time.
type awayEditor struct {
	Editor
	err   error
	until time.Time
}

func (e *awayEditor) List(ctx context.Context) (map[string]int64, error) {
	if time.Now().Before(e.until) {
		return nil, e.err
	}
	return e.Editor.List(ctx)
}

// TestSharedFailures: Save lets the log delete versions that are not kept only if the history alone fails, and for long.
func TestSharedFailures(t *testing.T) {
	errAway := errors.New("the standby does not answer")
	for name, c := range map[string]struct {
		err       error
		lasts     time.Duration
		retention time.Duration // of the server that compacts
		oldest    int64
	}{
		"a long outage":                      {errAway, time.Hour / 2, time.Hour, 0},
		"a long outage, without a retention": {errAway, time.Hour / 2, 0, 0},
		"a short refusal":                    {ErrRefused, time.Minute, time.Hour, 0},
		"a long refusal":                     {ErrRefused, time.Hour / 2, time.Hour, 20},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				blobs, opt := InDirectory(t.TempDir()), options()
				opt.Shared = true
				other, _ := start(t, blobs, opt, 0)
				compact(t, other, 10)

				opt.Retention = c.retention
				a, editor := New(blobs, opt), &awayEditor{blobs, c.err, time.Now().Add(c.lasts)}
				a.Open(t.Context(), Opened{Revision: 10, Compacted: 10, Done: true, Editor: editor})
				compact(t, a, 20)
				editor.until = time.Time{}
				compact(t, a, 30)
				begins(t, a, 30, c.oldest)
			})
		})
	}
}
