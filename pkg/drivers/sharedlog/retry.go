package sharedlog

import (
	"context"
	"errors"
	"time"
)

// Pauses between the attempts of a call.
const (
	minBackoff = 5 * time.Millisecond
	LastPause  = 250 * time.Millisecond
)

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
	for pause := minBackoff; ; pause = min(2*pause, LastPause) {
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
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			if parent.Err() != nil {
				return parent.Err()
			}
			return &LateError{cause}
		}
	}
}
