package sqllog

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/driver"
)

// Status answers a server's questions about a log besides its data. Logs embed it.
// NewStatus creates one.
type Status struct {
	answers *driver.Health // set by Poll
	leading atomic.Bool    // set by Lead
}

// NewStatus returns the Status for a database that answers.
func NewStatus() *Status { return &Status{answers: driver.NewHealth()} }

// Answers reports whether the database answers, and returns a channel that is closed when
// it stops answering.
func (s *Status) Answers() (lost <-chan struct{}, ok bool) { return s.answers.Answers() }

// Outage returns how long the database has not answered, or 0 if it answers.
func (s *Status) Outage() time.Duration { return s.answers.Outage() }

// Leading reports whether this instance expires leases.
func (s *Status) Leading() bool { return s.leading.Load() }

// Leads implements driver.Log.
func (s *Status) Leads() (bool, error) {
	if _, ok := s.Answers(); !ok {
		return false, errors.New("the database does not answer")
	}
	return s.Leading(), nil
}

// Reopens implements driver.Log: the database may have continued from a different
// history.
func (*Status) Reopens(cause error) bool { return !errors.Is(cause, eventlog.ErrCorrupt) }

// GiveUp implements driver.Log: a call outlasts its timeout only while the database counts as answering.
func (s *Status) GiveUp() { s.answers.Set(false) }
