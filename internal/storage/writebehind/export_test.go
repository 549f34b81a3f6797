package writebehind

import (
	"context"
	"errors"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// FailAppend makes the next Append lose its answer if persisted, and fail before anything
// was done if not.
func (j *Journaled) FailAppend(persisted bool) {
	j.onAppend = func(appendIt func() error) error {
		j.onAppend = nil
		if !persisted {
			return errors.New("injected fault")
		}
		return errors.Join(appendIt(), eventlog.ErrUnknown)
	}
}

// Hold brings batches to the database only when they must be there.
func (j *Journaled) Hold() { j.behind.Delay = time.Hour }

// Pause stops the writing to the database in the background, until resume is called.
func (j *Journaled) Pause() (resume func()) {
	j.cancel()
	j.stopped.Wait()
	return func() { j.start(context.Background()) }
}

// Pending returns how many batches the database does not have yet.
func (j *Journaled) Pending() int {
	_, pending := j.behind.Newest()
	return pending
}

// Idle lets only lazy batches collect.
func (j *Journaled) Idle(lazyDelay time.Duration) {
	j.behind.Delay, j.behind.lazyDelay = 0, lazyDelay
}
