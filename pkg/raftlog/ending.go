package raftlog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/keelson-io/keelson/internal/cluster/ticket"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// ending is whether the log takes calls, and why not.
type ending struct {
	closed atomic.Bool
	failed atomic.Pointer[error]

	once    sync.Once
	ended   chan struct{}      // closed after failed is set, or by Close
	cancel  context.CancelFunc // ends the goroutines that Load has started; nil before
	stopped sync.WaitGroup     // these
	tickets *ticket.Book       // of this node's forwarded writes, which ends with the log
}

// check returns why nothing more can be asked of the log, or nil.
func (l *Log) check() error {
	if l.closed.Load() {
		return eventlog.ErrClosed
	}
	return l.Err()
}

// stop makes every later call return err as ErrFailed.
func (l *Log) stop(err error) {
	final := err
	if !errors.Is(err, eventlog.ErrFailed) {
		final = fmt.Errorf("%w: %w", eventlog.ErrFailed, err)
	}
	if l.failed.CompareAndSwap(nil, &final) {
		if !errors.Is(err, ErrReplaced) && !errors.Is(err, eventlog.ErrRemoved) { // these are no failures
			l.logger.WithError(err).Error("the log has failed and takes no more requests")
		}
		l.end()
	}
}

// end lets everybody know that nothing is done any more. It does not wait.
func (e *ending) end() {
	e.once.Do(func() {
		close(e.ended)
		e.tickets.End()
		if e.cancel != nil {
			e.cancel()
		}
	})
}

// Interrupt ends every call with ErrInterrupted. If an Append waits for a majority, the
// outcome of its batch is then unknown.
func (l *Log) Interrupt() {
	err := ErrInterrupted
	l.failed.CompareAndSwap(nil, &err)
	l.end()
}

// Failed is closed when the log has failed, which Err then explains, or when
// it was closed.
func (e *ending) Failed() <-chan struct{} { return e.ended }

// Err is why the log has failed, an ErrFailed, or nil.
func (l *Log) Err() error {
	if err := l.failed.Load(); err != nil {
		return *err
	}
	return l.local.Err()
}

// Close implements eventlog.Log.
func (l *Log) Close() error {
	if !l.closed.CompareAndSwap(false, true) {
		return eventlog.ErrClosed
	}
	l.end()
	l.stopped.Wait()
	l.meeting.Lock() // waits for a write to the directory
	defer l.meeting.Unlock()
	var err error
	if l.Err() == nil { // else it is as after a crash
		err = l.behind.Flush(context.Background())
		if isFull(err) { // the Raft log has it
			err = nil
		} else if err == nil {
			if err := l.releaseDatabase(); err != nil {
				l.logger.WithError(err).Warn("cannot record that the database is complete; it still needs its Raft log")
			}
		}
	}
	return errors.Join(err, l.node.disk.close(), l.local.Close())
}
