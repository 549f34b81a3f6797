package sqlite

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/space"
)

// lifecycle tracks whether the log is open, closed or failed.
type lifecycle struct {
	closed  atomic.Bool
	done    chan struct{}  // closed by Close
	stopped sync.WaitGroup // the goroutines that end after done is closed

	failed atomic.Pointer[error]
	ended  chan struct{} // closed after failed is set
}

// check returns the reason if the log accepts no more calls, or nil.
func (e *lifecycle) check() error {
	if e.closed.Load() {
		return eventlog.ErrClosed
	}
	return e.Err()
}

// fail classifies err and returns it. It ends the log if err leaves its durability or its
// content in doubt. The error is also an ErrFull if Err is.
func (l *Log) fail(err error) error {
	err = l.diagnose(err)
	if errors.Is(err, eventlog.ErrFailed) || errors.Is(err, eventlog.ErrCorrupt) {
		l.stop(err)
	}
	if errors.Is(err, eventlog.ErrFailed) && !errors.Is(err, eventlog.ErrFull) && errors.Is(l.Err(), eventlog.ErrFull) {
		err = fmt.Errorf("%w: %w", err, eventlog.ErrFull)
	}
	return err
}

// stop makes every later call return err as an ErrFailed. If the disk is full, that is
// also an ErrFull: some file systems notice this only in an fsync.
func (l *Log) stop(err error) {
	final := err
	if !errors.Is(err, eventlog.ErrFailed) {
		final = fmt.Errorf("%w: %w", eventlog.ErrFailed, err)
	}
	if !l.failed.CompareAndSwap(nil, &final) {
		return
	}
	why := final
	if isDiskError(err) && space.Exhausted(filepath.Dir(l.path)) { // checked now, when no checkpoint can follow any more
		why = fmt.Errorf("%w: %w", final, eventlog.ErrFull)
		l.failed.Store(&why)
	}
	l.logger.WithError(why).Error("the log has failed and takes no more calls")
	close(l.ended)
}

// Failed is closed when the log has failed; Err then returns the reason. This includes
// failed checkpoints, for which no caller waits.
func (e *lifecycle) Failed() <-chan struct{} { return e.ended }

// Err returns an ErrFailed with the reason if the log has failed, or nil.
func (e *lifecycle) Err() error {
	if e.failed.Load() == nil {
		return nil
	}
	<-e.ended // stop first finds out whether the disk is full
	return *e.failed.Load()
}

// backgroundError handles an error that has no caller to return to. A fatal one stops the log,
// and any other is logged, except a full disk, which the space monitor has already reported.
func (l *Log) backgroundError(err error, message string) {
	err = l.fail(err)
	if errors.Is(err, eventlog.ErrFailed) || errors.Is(err, eventlog.ErrCorrupt) || isFull(err) && l.space.Full() {
		return
	}
	l.logger.WithError(err).Warn(message)
}
