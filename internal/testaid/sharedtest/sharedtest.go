// Package sharedtest tests drivers for databases that several servers share. A driver
// runs Suite on its own server, in addition to the tests of package logtest.
package sharedtest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	logrustest "github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/lease"
	"github.com/keelson-io/keelson/internal/storage/driver"
)

// Log is the log of a driver, L, with additional methods for the tests.
type Log[L any] interface {
	driver.Log
	lease.Notes

	// Reopen opens the log again after Close.
	Reopen(ctx context.Context) (L, error)

	// DelayAppend is an Append whose connection breaks before the server has received its
	// statement. deliver sends the statement after all.
	DelayAppend(batch *eventlog.Batch) (deliver func() (appended bool, err error), err error)

	// Report tells the other instances how far this one has read.
	Report() error

	// Behind returns how far all others have read. patient means that reports with a time
	// in the future count.
	Behind(patient bool) (int64, error)

	// Claim makes this instance the lessor, and KeepClaim extends this.
	Claim() (bool, error)
	KeepClaim() (bool, error)
}

// Server is the database server for all tests of a driver. Methods with a name change the
// data that Suite.URL has created under that name.
type Server interface {
	// Kill kills the server with SIGKILL, and Start starts it again.
	Kill() error
	Start() error

	// SetReadOnly makes the server refuse writes, or accept them again.
	SetReadOnly(t testing.TB, on bool)

	// HoldHead locks the head until release, as a slow Append does.
	HoldHead(t testing.TB, name string) (release func())

	// Terminate waits until a connection waits for the head, and closes it.
	Terminate(t testing.TB, name string)

	// LowerGuard decreases the guard by one.
	LowerGuard(t testing.TB, name string)

	// FallBack deletes everything after position, as a failover to a replica that lags
	// behind does. Every batch has one record.
	FallBack(t testing.TB, name string, position eventlog.Position)

	// SetLessor sets the remaining time of the instance that expires leases and, unless
	// holder is empty, its name.
	SetLessor(t testing.TB, name, holder string, left time.Duration)

	// SetAhead leaves the data of a server whose clock was a day ahead: the times of the
	// lessor and of renewals, and the report of an ended instance at seq 7.
	SetAhead(t testing.TB, name string)
}

// Suite tests a driver.
type Suite[L Log[L]] struct {
	Server Server

	// Open opens a log whose calls wait for the database for at most timeout.
	Open func(url string, timeout time.Duration, logger *logrus.Entry) (L, error)

	// URL returns the URL of the data called name, with additional parameters. The data
	// is empty at first, and deleted after the test.
	URL func(t testing.TB, name string, params ...string) string

	// The driver's errors.
	ErrUnavailable, ErrLost, ErrNotLessor error

	// Terminated is part of the error of an Append whose connection was closed by the
	// server.
	Terminated string

	// Finishes means that the server completes a statement even if its client has gone.
	Finishes bool
}

// Main runs the tests of a package on one server. start starts the server and returns a
// function that stops it, or nil if none is installed.
func Main(m *testing.M, start func() (end func() error, err error)) {
	end, err := start()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code := m.Run()
	if end != nil {
		if err := end(); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
	}
	os.Exit(code)
}

// Run runs the tests. They disturb the server, so no other test may use it meanwhile.
func (s *Suite[L]) Run(t *testing.T) {
	for _, test := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"Race", s.race},
		{"Terminated", s.terminated},
		{"Timeout", s.timeout},
		{"LateAppend", s.lateAppend},
		{"InTimeAppend", s.inTimeAppend},
		{"GuardLost", s.guardLost},
		{"Restart", s.restart},
		{"ReadOnly", s.readOnly},
		{"Follow", s.follow},
		{"CompactWaits", s.compactWaits},
		{"ManyLargeValues", s.manyLargeValues},
		{"Lost", s.lost},
		{"Reopen", s.reopen},
		{"ReopenBeforeLoad", s.reopenBeforeLoad},
		{"Lead", s.lead},
		{"OldLessor", s.oldLessor},
		{"Notes", s.notes},
		{"ClockGoesBack", s.clockGoesBack},
	} {
		t.Run(test.name, test.run)
	}
}

// Quiet returns a logger that discards everything.
func Quiet() *logrus.Entry {
	logger, _ := logrustest.NewNullLogger()
	return logrus.NewEntry(logger)
}

// OpenLog opens a log.
func (s *Suite[L]) OpenLog(t testing.TB, name string, params ...string) L {
	t.Helper()
	// The disk of the tests may be slow for seconds.
	log, err := s.Open(s.URL(t, name, params...), time.Minute, Quiet())
	if err != nil {
		t.Fatalf("Open: %v", err)
	}
	return log
}

// Opened opens and loads a log, and closes it at the end of the test.
func (s *Suite[L]) Opened(t testing.TB, name string, params ...string) L {
	t.Helper()
	log := s.OpenLog(t, name, params...)
	t.Cleanup(func() {
		if err := log.Close(); err != nil && !errors.Is(err, eventlog.ErrClosed) {
			t.Errorf("Close: %v", err)
		}
	})
	Load(t, log)
	return log
}

// Impatient is like Opened, but the log has the name of the test and a shorter timeout,
// which is still long enough for a busy machine.
func (s *Suite[L]) Impatient(t testing.TB, params ...string) L {
	t.Helper()
	log, err := s.Open(s.URL(t, t.Name(), params...), 3*time.Second, Quiet())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = log.Close() })
	Load(t, log)
	return log
}

// Refused checks that URLs are refused with the wanted error, or with any if that is nil.
// No error may show one of the secrets.
func (s *Suite[L]) Refused(t *testing.T, urls map[string]Refused, secrets ...string) {
	t.Helper()
	for name, tt := range urls {
		_, err := s.Open(tt.URL, time.Second, Quiet())
		if tt.Want != nil && !errors.Is(err, tt.Want) || err == nil {
			t.Errorf("%s: %v, want %v", name, err, tt.Want)
			continue
		}
		for _, secret := range secrets {
			if strings.Contains(err.Error(), secret) {
				t.Errorf("%s: %v shows the password", name, err)
			}
		}
	}
}

// Refused is a URL that must be refused, and the expected error.
type Refused struct {
	URL  string
	Want error
}

// Load loads a log and returns its head and records.
func Load(t testing.TB, log eventlog.Log) (eventlog.Head, []eventlog.Record) {
	t.Helper()
	var records []eventlog.Record
	head, err := log.Load(context.Background(), func(r *eventlog.Record) error {
		records = append(records, *r)
		return nil
	})
	if err != nil {
		t.Fatalf("Load: %v", err)
	}
	return head, records
}

// Put returns a batch of one put that follows head.
func Put(head eventlog.Head, key string) eventlog.Batch {
	return eventlog.Batch{ID: eventlog.NewBatchID(), Base: head.Position, Records: []eventlog.Record{{
		Seq: head.Seq + 1, Position: head.Position + 1, Kind: eventlog.KindPut,
		Revision: eventlog.Revision{Main: head.Revision + 1}, Key: []byte(key), Value: []byte("value"), CreateRevision: 1, Version: 1,
	}}}
}

// AppendPut appends one put after head, and advances head.
func AppendPut(t testing.TB, log eventlog.Log, head *eventlog.Head, key string) {
	t.Helper()
	b := Put(*head, key)
	if err := log.Append(context.Background(), &b); err != nil {
		t.Fatalf("Append at %d: %v", b.Base, err)
	}
	*head = after(*head, 1)
}

// after returns the head after a batch of n records with one revision.
func after(head eventlog.Head, n int) eventlog.Head {
	return eventlog.Head{Position: head.Position + 1, Seq: head.Seq + int64(n), Revision: head.Revision + 1}
}
