package sqllog

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// Life knows whether a log still works. Logs embed it. NewLife creates one.
type Life struct {
	logger *logrus.Entry
	failed atomic.Pointer[error]
	ended  chan struct{} // closed after failed is set
	done   chan struct{} // closed by End

	mu         sync.Mutex
	closed     atomic.Bool    // mu for writes
	background sync.WaitGroup // goroutines started by Spawn
}

// NewLife returns a Life that logs a failure to logger.
func NewLife(logger *logrus.Entry) *Life {
	return &Life{logger: logger, ended: make(chan struct{}), done: make(chan struct{})}
}

// Check returns why the log no longer works, or nil.
func (l *Life) Check() error {
	if l.closed.Load() {
		return eventlog.ErrClosed
	}
	return l.Err()
}

// Fail ends the log because of err, and returns the error that all later calls return.
func (l *Life) Fail(err error) error {
	if !errors.Is(err, eventlog.ErrFailed) {
		err = fmt.Errorf("%w: %w", eventlog.ErrFailed, err)
	}
	if l.failed.CompareAndSwap(nil, &err) {
		l.logger.WithError(err).Error("the log has failed and refuses all further calls")
		close(l.ended)
	}
	return err
}

// Failed returns a channel that is closed when the log has failed. Err then returns the
// reason.
func (l *Life) Failed() <-chan struct{} { return l.ended }

// Err returns why the log has failed, an ErrFailed, or nil.
func (l *Life) Err() error {
	if err := l.failed.Load(); err != nil {
		return *err
	}
	return nil
}

// Done returns a channel that is closed when End begins.
func (l *Life) Done() <-chan struct{} { return l.done }

// Spawn runs fn in a goroutine, for which End waits. It does nothing if the log is
// closed.
func (l *Life) Spawn(fn func()) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed.Load() {
		return false
	}
	l.background.Go(fn)
	return true
}

// End closes the log and waits for the goroutines of Spawn. It returns ErrClosed if the
// log was already closed.
func (l *Life) End() error {
	l.mu.Lock()
	already := l.closed.Swap(true)
	l.mu.Unlock()
	if already {
		return eventlog.ErrClosed
	}
	close(l.done)
	l.background.Wait()
	return nil
}
