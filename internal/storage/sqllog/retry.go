package sqllog

import (
	"context"
	"errors"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

// LastPause is the longest pause between the attempts of a call.
const LastPause = 250 * time.Millisecond

var backoff = jobs.Backoff{First: 5 * time.Millisecond, Last: LastPause}

// LateError means that the time for a call is over. It does not unwrap to its cause,
// since a deadline in the cause would look like the caller's.
type LateError struct{ Cause error }

func (e *LateError) Error() string { return e.Cause.Error() }

// Try calls fn until it succeeds, fails with a permanent error, or the timeout is over,
// which gives a LateError. check returns why the log no longer works. again reports
// whether another attempt may soon succeed.
func Try(parent context.Context, timeout time.Duration, check func() error, fn func(context.Context) error, again func(error) bool) error {
	ctx, cancel := context.WithTimeout(parent, timeout)
	defer cancel()
	var cause error // of the last attempt that the timeout did not interrupt
	for range backoff.Attempts(ctx) {
		if err := errors.Join(check(), parent.Err()); err != nil {
			return err
		}
		err := fn(ctx)
		if err == nil || !again(err) {
			return err
		}
		if ctx.Err() == nil || cause == nil {
			cause = err
		}
	}
	if parent.Err() != nil {
		return parent.Err()
	}
	return &LateError{cause}
}
