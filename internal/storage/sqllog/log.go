package sqllog

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/lease/deadlines"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
	"github.com/keelson-io/keelson/internal/storage/sqllog/pace"
	"github.com/keelson-io/keelson/internal/storage/sqllog/patience"
)

const (
	// DefaultTimeout is the default of Config.Timeout.
	DefaultTimeout = 5 * time.Second
	// PingTimeout limits a statement whose failure does no harm.
	PingTimeout = time.Second

	// MinConns is the smallest pool. Two connections are reserved for Append and Head;
	// otherwise a few long reads would block every request.
	MinConns      = reservedConns + 1
	reservedConns = 2
)

// Operations are the methods of Log that a driver exports, by embedding this interface.
type Operations interface {
	Load(ctx context.Context, fn func(*eventlog.Record) error) (eventlog.Head, error)
	Append(ctx context.Context, batch *eventlog.Batch) error
	AppendInTurn(ctx context.Context, after eventlog.Position, build func([]eventlog.Batch) (*eventlog.Batch, error)) error
	Head(ctx context.Context) (eventlog.Position, error)
	Tail(ctx context.Context, after eventlog.Position, limit int) ([]eventlog.Batch, error)
	Values(ctx context.Context, seqs []int64, loan *eventlog.Loan) ([][]byte, error)
	Records(ctx context.Context, seqs []int64) (records []eventlog.Record, rest []int64, err error)
	Scan(ctx context.Context, begin func(eventlog.Position) (int64, error)) (eventlog.Scan, error)
	Compact(ctx context.Context, seqs []int64) error
	Size() eventlog.Size
	Name(ctx context.Context) (string, error)
	EditHistory() archive.Editor
	Roster() driver.Roster
	LessorRole() driver.LessorRole
	Close() error

	Lead(ctx context.Context, run func(context.Context) error) error
	RenewLease(ctx context.Context, id int64, ttl time.Duration) (bool, error)
	ExpireLeases(ctx context.Context, ids []int64) (map[int64]time.Duration, error)
	ExpiredLeases(ctx context.Context) ([]int64, error)
	ForgetLeases(ctx context.Context, ids []int64) error
	NoteLeases(ctx context.Context, left map[int64]time.Duration) error
	LeaseLeft(ctx context.Context, id int64) (left time.Duration, noted bool, err error)
	RenewalLeft(ctx context.Context, id int64) (time.Duration, error)
	Alone() bool
}

// Log is one instance's view of a shared log.
type Log struct {
	*Life
	*Status
	Config

	Instance string       // identifies this Log among the instances
	Others   atomic.Bool  // there are other instances
	Rebased  atomic.Int64 // counts the batches that SendRebased has moved

	// Semaphores: connections in long reads, open Scans, and Scans that are starting.
	readers, scans, scanStarts chan struct{}

	values    *Values
	heads     Calls[Head]
	confirms  Calls[bool]
	renewals  Calls[Renewals]
	size      Size
	sizeErr   atomic.Pointer[error]         // result of the last measurement, until reportLoop takes it
	sweepErr  atomic.Pointer[error]         // the same for endDeadSessions, whose callers may have no job monitor
	verified  atomic.Int64                  // Monitor.connections when checkEmptied last passed
	unsent    atomic.Pointer[unsent]        // for the next turn
	periodic  chan struct{}                 // see lockPeriodic
	reportNow chan struct{}                 // buffered
	previous  *logstate.Past                // what the previous Log has seen, or nil; see Resume
	onAppend  func(send func() error) error // for tests

	term       atomic.Pointer[deadlines.Term] // nil before the first
	resigning  atomic.Bool                    // see duty.Role
	standsBack atomic.Pointer[time.Time]      // until then

	refused     atomic.Pointer[refusedConnection]
	retried     atomic.Pointer[failedAttempt] // the latest one
	failedRead  atomic.Pointer[failedAttempt] // see noteRead
	grace       *patience.Grace               // for the committer; nil if Config.Timeout was set
	pace        *pace.Tracker
	steps       *steps
	presence    presence
	provisional provisional
	clusterID   string // as ClusterID has found it; empty before, and for data that has none
	loadedName  string // the name of the data; set by Load
	tablesID    int64  // the result of SQL.TablesID; set by Load and Resume

	mu      sync.Mutex
	seen    logstate.Past     // mu
	swept   time.Time         // mu; when endDeadSessions last ran
	polled  eventlog.Position // mu; the head at the last query
	target  target            // mu
	guard   int64             // mu
	inDoubt bool              // mu; an Append has returned but may still be in flight
	counted eventlog.Position // mu; size.Appended includes the batches up to here
}

// New returns a Log. It does not use the database yet.
func New(cfg Config) *Log {
	l := &Log{
		Life: NewLife(cfg.Logger), Status: NewStatus(), Config: cfg,
		Instance:   rand.Text(),
		pace:       pace.NewTracker(),
		steps:      newSteps(),
		readers:    make(chan struct{}, cfg.Conns-reservedConns),
		scans:      make(chan struct{}, MaxScans),
		scanStarts: make(chan struct{}, cfg.ScanStarts),
		periodic:   make(chan struct{}, 1),
		reportNow:  make(chan struct{}, 1),
	}
	if l.Timeout == 0 {
		l.Timeout, l.grace = DefaultTimeout, patience.NewGrace(l.Answers)
	}
	l.values = &Values{Life: l.Life, Readers: l.readers, Fetch: l.fetch}
	l.Hosts.Log, l.Hosts.Logger = l, l.Logger
	return l
}

// Ready returns why a call cannot start, or nil.
func (l *Log) Ready(ctx context.Context) error { return errors.Join(l.Check(), ctx.Err()) }

// try is Retry with a pooled connection for each attempt.
func (l *Log) try(ctx context.Context, fn func(context.Context, Conn) error) error {
	return l.Retry(ctx, l.Timeout, func(ctx context.Context) error {
		return l.Pool.With(ctx, func(c Conn) error { return fn(ctx, c) })
	})
}

// QueryRow runs a query with retries, when its row is scanned.
func (l *Log) QueryRow(ctx context.Context, sql string, args ...any) Row {
	return RowFunc(func(dest ...any) error {
		return l.try(ctx, func(ctx context.Context, c Conn) error { return c.QueryRow(ctx, sql, args...).Scan(dest...) })
	})
}

// Retry runs fn until it succeeds, fails permanently, or the timeout expires. The committer may get extra time.
func (l *Log) Retry(ctx context.Context, timeout time.Duration, fn func(context.Context) error) error {
	if !IsCommitter(ctx) {
		return l.retry(ctx, timeout, fn)
	}
	err := l.grace.Call(ctx, timeout, func(ctx context.Context, timeout time.Duration) error { return l.retry(ctx, timeout, fn) })
	if errors.Is(err, patience.ErrSilent) {
		return l.Unavailable(err)
	}
	return err
}

func (l *Log) retry(ctx context.Context, timeout time.Duration, fn func(context.Context) error) error {
	defer l.watchLocks()()
	err := Try(ctx, timeout, l.Check, fn, func(err error) bool {
		class := l.Errors.Class(err)
		// Credentials that worked before are probably being rotated. The next attempt reads
		// the file again, which may change shortly after the server does.
		retry := class.Transient || class.Unauthorized && l.Seen().Epoch != 0
		l.noteRefusal(err)
		if retry && !errors.Is(err, context.DeadlineExceeded) {
			l.retried.Store(&failedAttempt{err, time.Now()})
		}
		if retry && class.Outdated {
			l.Pool.Reset()
		}
		if retry || errors.Is(err, l.ErrUnavailable) || errors.Is(err, eventlog.ErrUnknown) {
			l.Hosts.Recheck()
		}
		return retry
	})
	if late, ok := errors.AsType[*LateError](err); ok {
		return l.Unavailable(late.Cause)
	}
	return l.Errors.Wrap(err)
}

// Unavailable returns an ErrUnavailable. It does not wrap err, which may be a deadline that the caller did not set.
func (l *Log) Unavailable(err error) error {
	return fmt.Errorf("%w: %s", l.ErrUnavailable, err.Error())
}

// IsFinal reports whether err is one of sentinels, or a sentinel that no driver retries.
func IsFinal(err error, sentinels ...error) bool {
	return slices.ContainsFunc(append(sentinels,
		eventlog.ErrCompacted, eventlog.ErrCorrupt, eventlog.ErrFailed, eventlog.ErrClosed, eventlog.ErrStale, eventlog.ErrUnknown, ErrRefused,
	), func(sentinel error) bool { return errors.Is(err, sentinel) })
}

// bestEffort runs a statement once and ignores its result.
func (l *Log) bestEffort(ctx context.Context, sql string, args ...any) {
	ctx, cancel := context.WithTimeout(ctx, PingTimeout)
	defer cancel()
	_ = l.Pool.With(ctx, func(c Conn) error { return c.Exec(ctx, sql, args...) })
}

// AcquireReader reserves a connection for a long read, until ReleaseReader.
func (l *Log) AcquireReader(ctx context.Context) error { return l.acquire(ctx, l.readers) }

// ReleaseReader undoes AcquireReader.
func (l *Log) ReleaseReader() { <-l.readers }

// Size implements eventlog.Log.
func (l *Log) Size() eventlog.Size { return l.size.Get(l.Life, l.diskSize) }

// MeasureSize refreshes the size on disk.
func (l *Log) MeasureSize(ctx context.Context) error { return l.size.Measure(ctx, l.diskSize) }

func (l *Log) diskSize(ctx context.Context) (total int64, err error) {
	err = l.QueryRow(ctx, l.SQL.Size).Scan(&total)
	l.sizeErr.Store(&err)
	return total, err
}

// Close implements eventlog.Log. It waits for calls in flight.
func (l *Log) Close() error {
	if err := l.End(); err != nil {
		return err
	}
	l.Pool.Close()
	return nil
}
