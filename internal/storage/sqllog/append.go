package sqllog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
	"github.com/keelson-io/keelson/internal/storage/sqllog/pace"
)

const (
	// RowOverhead is about the size of a row without header, key and value: the numbers, the
	// batch id, the database's row header, and the index entries.
	RowOverhead = 96

	guardTries     = 3       // how often an Append adopts a new guard before it gives up
	slowestNetwork = 4 << 20 // bytes per second; gives large batches more time
)

// ErrRefused means that the head is not the one that an append is based on.
var ErrRefused = errors.New("the head has moved")

// Retry is the reason to send a refused append again.
type Retry string

func (r Retry) Error() string { return string(r) }

// Append is an encoded batch.
type Append struct {
	Base, Place logstate.Place // the head before and after
	Guard       int64
	Records     []eventlog.Record
	Rows        []eventlog.Row // of Records; the first has the batch id
	Bytes       int64          // counted against the quota
	Hold        *pace.Hold     // of the rebase, or of the turn that the append commits; nil for a plain append
	Staged      []int64        // nil, or for each row the number of its staged value, or 0
	Rebase      *Rebase        // nil if the head must be Base

	Pipelined bool             // the caller awaits its durability, and that of Missed: see Pipeline
	Missed    []eventlog.Batch // of other instances, which the caller gets with it
	Early     bool             // for the driver: it commits without waiting
	Flush     *Flush           // set by Conn.Append if the batch is provisional
}

func encode(batch *eventlog.Batch, base logstate.Place) *Append {
	a := &Append{Base: base, Place: logstate.PlaceOf(batch), Records: batch.Records, Rows: make([]eventlog.Row, len(batch.Records))}
	headers := make([]byte, 0, 64*len(a.Rows))
	id := &batch.ID
	for i := range a.Rows {
		a.Rows[i], headers = eventlog.AppendRow(headers, &a.Records[i], id)
		a.Bytes += RowOverhead + a.Rows[i].Bytes()
		id = nil
	}
	return a
}

// Append implements eventlog.Log.
func (l *Log) Append(ctx context.Context, batch *eventlog.Batch) error {
	return l.append(ctx, batch, false)
}

func (l *Log) append(ctx context.Context, batch *eventlog.Batch, pipelined bool) error {
	return l.write(ctx, func(ctx context.Context) error {
		a, err := l.prepare(ctx, batch)
		if err != nil {
			return err
		}
		a.Pipelined = pipelined
		if turnsWork := l.pace.Now().Held > 0; turnsWork && l.Others.Load() && l.exceedsBudget(a, nil) {
			l.keepForStaging(a)
			return errNoTurn // a slow upload would lose to any other write
		}
		began := time.Now()
		err = l.compareAndAppend(ctx, a)
		if errors.Is(err, eventlog.ErrStale) || err == nil && time.Since(began) < pace.TransferTime {
			l.pace.Transferred(a.Bytes, 0, began) // a slow commit is not the link's fault
		}
		if errors.Is(err, eventlog.ErrStale) {
			l.keepForStaging(a)
		}
		return err
	})
}

// committerKey marks the calls of the committer. Its value says whether a call appends.
type committerKey struct{}

func asCommitter(ctx context.Context) context.Context {
	return context.WithValue(ctx, committerKey{}, false)
}

// IsCommitter reports whether a call appends or reads the tail. All writes wait for such a call.
func IsCommitter(ctx context.Context) bool { return ctx.Value(committerKey{}) != nil }

// IsAppender reports whether a call appends.
func IsAppender(ctx context.Context) bool { return ctx.Value(committerKey{}) == true }

// write runs fn, which appends, and reports its result.
func (l *Log) write(ctx context.Context, fn func(context.Context) error) error {
	ctx = context.WithValue(ctx, committerKey{}, true)
	err := l.Ready(ctx)
	if err == nil {
		// Without this, each unanswered append would leave another connection waiting on the server.
		err = l.settle(ctx)
	}
	if err == nil {
		err = fn(ctx)
	}
	if errors.Is(err, l.ErrUnavailable) {
		l.suspectLocks()
	}
	if errors.Is(err, eventlog.ErrRejected) { // the store now tries smaller batches
		l.unsent.Store(nil)
	}
	// Reads and probes pass while a database refuses only writes, so nothing else would show it.
	// Await reports the success of a provisional batch.
	if pending := err == nil && l.provisional.oldest() != nil; !pending && !errors.Is(err, eventlog.ErrStale) {
		l.reportJob(ctx, jobs.Write, err)
	}
	return err
}

// compareAndAppend sends a, and adopts the guard if only that has changed.
func (l *Log) compareAndAppend(ctx context.Context, a *Append) error {
	var reason Retry
	for range guardTries {
		total, err := l.send(ctx, a)
		if errors.Is(err, ErrRefused) {
			var h Head
			if h, err = l.queryHead(ctx); err != nil {
				return err
			}
			if err = l.Commits.Refused(ctx, a, h); errors.As(err, &reason) {
				a.Guard = h.Guard
				continue
			}
		}
		if err == nil {
			l.appended(a, total)
		}
		return err
	}
	return fmt.Errorf("%w: %s", l.ErrUnavailable, string(reason))
}

// prepare encodes a batch, which must be based on the head.
func (l *Log) prepare(ctx context.Context, batch *eventlog.Batch) (*Append, error) {
	base := l.tip().Seen
	if base.Position < batch.Base {
		h, err := l.queryHead(ctx)
		if err != nil {
			return nil, err
		}
		base = h.Place // even a provisional one: the append compares it, and makes it durable
	}
	return l.prepareAt(batch, base)
}

func (l *Log) prepareAt(batch *eventlog.Batch, base logstate.Place) (*Append, error) {
	l.mu.Lock()
	guard := l.guard
	l.mu.Unlock()
	if base.Position != batch.Base {
		return nil, Stale(base.Position, batch.Base)
	}
	if err := batch.Check(base.Seq); err != nil {
		return nil, err
	}
	a := encode(batch, base)
	a.Guard = guard
	return a, l.failIfRetired(guard) // RaiseGuard may have adopted it
}

// send retries a for as long as it is certain that no attempt had an effect.
func (l *Log) send(ctx context.Context, a *Append) (total int64, err error) {
	reconnected := false
	err = l.Retry(ctx, l.appendTimeout(a), func(ctx context.Context) error {
		var sent time.Time
		err := l.Pool.With(ctx, func(c Conn) (err error) {
			if err := l.checkEmptiedOnce(ctx, c); err != nil {
				return err
			}
			sent = time.Now()
			total, err = l.sendOn(ctx, c, a)
			return err
		})
		if err == nil || sent.IsZero() {
			return err
		}
		switch class := l.Errors.Class(err); {
		case errors.Is(err, l.ErrNotDurable):
			l.Pool.Reset() // new sessions may have corrected settings
			if reconnected {
				return err
			}
			reconnected = true
			return errors.New(err.Error())
		case class.Final || errors.Is(err, l.ErrUnavailable) || errors.Is(err, eventlog.ErrRejected):
			return err
		case class.NotDone:
			// If the timeout interrupted the next attempt, its outcome would be unknown.
			if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < LastPause+4*time.Since(sent) {
				return l.Unavailable(err)
			}
			return err
		}
		l.doubt()
		return Unknown(err)
	})
	return total, err
}

func (l *Log) appendTimeout(a *Append) time.Duration {
	return l.Timeout + time.Duration(a.Bytes)*time.Second/slowestNetwork
}

// sendOn sends a once.
func (l *Log) sendOn(ctx context.Context, c Conn, a *Append) (total int64, err error) {
	ctx, cancel := l.grace.Overtime(ctx, l.Monitor.connections.Load())
	defer cancel()
	send := func() (err error) {
		total, err = c.Append(ctx, a)
		return err
	}
	if l.onAppend != nil {
		err = l.onAppend(send)
	} else {
		err = send()
	}
	if err != nil {
		if class := l.Errors.Class(err); class.NotDone && !class.Transient && !class.Final {
			err = Rejected(err)
		}
	}
	return total, err
}

func (l *Log) doubt() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inDoubt = true
}

// appended records that a is in the log. total is the result of Conn.Append.
func (l *Log) appended(a *Append, total int64) {
	l.unsent.Store(nil)
	l.mu.Lock()
	l.guard = a.Guard // a failover may have lowered it
	if total == 0 && l.counted == a.Base.Position {
		total = l.size.Appended.Load() + a.Bytes
	}
	if total > 0 { // else a query for the head was faster, or the next one counts it
		l.counted = a.Place.Position
		l.size.Appended.Store(total)
	}
	l.mu.Unlock()
	if a.Pipelined {
		l.provisional.add(a.Missed, &provisionalBatch{place: a.Place, flush: a.Flush})
	}
	if a.Flush == nil {
		l.flushed(a.Place)
	}
	if !a.Pipelined {
		for i := range a.Missed {
			l.delivered(logstate.PlaceOf(&a.Missed[i])) // for its revision
		}
		l.delivered(a.Place)
	}
}

// Stale returns an eventlog.ErrStale.
func Stale(head, base eventlog.Position) error {
	return fmt.Errorf("%w: it is at %d, the batch is based on %d", eventlog.ErrStale, head, base)
}

// Rejected marks err as an eventlog.ErrRejected, and keeps its text.
func Rejected(err error) error { return advice.Tag(err, eventlog.ErrRejected) }

// Unknown returns an eventlog.ErrUnknown. It does not wrap cause, which may be a deadline
// that the caller did not set.
func Unknown(cause error) error { return fmt.Errorf("%w: %s", eventlog.ErrUnknown, cause.Error()) }

// FailAppend is for tests. It fails the next Append, after committing it if persisted is set.
func (l *Log) FailAppend(persisted bool) {
	l.onAppend = func(send func() error) error {
		l.onAppend = nil
		if persisted {
			if err := send(); err != nil {
				return err
			}
		}
		return errors.New("injected fault")
	}
}

// DelayAppend is for tests. It is an Append whose connection breaks before the statement
// reaches the server; deliver lets the statement arrive.
func (l *Log) DelayAppend(batch *eventlog.Batch) (deliver func() (appended bool, err error), err error) {
	a, err := l.prepare(context.Background(), batch)
	l.doubt()
	return func() (bool, error) {
		_, err := l.send(context.Background(), a)
		if errors.Is(err, ErrRefused) {
			return false, nil
		}
		return err == nil, err
	}, err
}
