package sqllog

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

// Head is the head row.
type Head struct {
	logstate.Place
	Epoch, Guard    int64
	Appended, Freed int64 // bytes

	Provisional bool              // a crash or a failover may still lose it
	Pending     eventlog.Position // how many of the newest batches no client can have seen yet
	Unsynced    bool              // the server does not sync commits; for Commits.Refused
}

// ScanHead reads position, seq, revision, batch id, epoch, guard, appended and freed bytes
// from row, and further columns into more.
func ScanHead(row Row, more ...any) (h Head, err error) {
	var id []byte
	err = row.Scan(append([]any{&h.Position, &h.Seq, &h.Revision, &id, &h.Epoch, &h.Guard, &h.Appended, &h.Freed}, more...)...)
	copy(h.ID[:], id)
	return h, err
}

// Head implements eventlog.Log. Callers that arrive during a query share the next one.
func (l *Log) Head(ctx context.Context) (eventlog.Position, error) {
	if err := l.Ready(ctx); err != nil {
		return 0, err
	}
	h, err := l.heads.Join(ctx, l.Life, func(*Head) {}, func(h *Head) (err error) {
		*h, err = l.queryHead(context.Background())
		return err
	})
	return h.Position - h.Pending, err
}

// Poll calls notify with the head until ctx ends or the log fails. interval returns the
// pause after a query.
func (l *Log) Poll(ctx context.Context, notify func(eventlog.Position), interval func(head eventlog.Position) time.Duration) error {
	p := Poll{Status: l.Status, Logger: l.Logger, Head: l.pollHead, Wait: interval, Final: func(err error) bool { return l.Errors.Class(err).Final }}
	if err := p.Run(ctx, notify); err != nil && ctx.Err() == nil {
		return err
	}
	return l.Err()
}

func (l *Log) pollHead(ctx context.Context) (eventlog.Position, error) {
	if l.Others.Load() { // waiting for periodic work would delay their writes
		return l.Head(ctx)
	}
	defer l.lockPeriodic()()
	h, err := l.queryHead(periodic(ctx))
	return h.Position - h.Pending, err
}

// queryHead reads the head and checks it for lost commits.
func (l *Log) queryHead(ctx context.Context) (h Head, err error) {
	err = l.try(ctx, func(ctx context.Context, c Conn) (err error) {
		h, err = l.checkHead(ctx, c)
		return err
	})
	if err != nil {
		return h, err
	}
	l.observeHead(h)
	return h, l.failIfRetired(h.Guard)
}

// checkHead fails the log if the database behind c has lost commits.
func (l *Log) checkHead(ctx context.Context, c Conn) (h Head, err error) {
	if err := l.checkEmptied(ctx, c); err != nil {
		return h, err
	}
	seen := l.Seen() // before the query, so that the answer cannot be older
	h, err = c.Head(ctx)
	if err == nil && l.SQL.CatchUp != "" && seen.Lost(h.Place, h.Epoch) != nil {
		// A server that lags looks as if it had lost commits.
		if err = c.Exec(ctx, l.SQL.CatchUp); err == nil {
			h, err = c.Head(ctx)
		}
	}
	if errors.Is(err, sql.ErrNoRows) {
		return h, l.failIfLost(errNoHead)
	}
	if err != nil {
		return h, err
	}
	l.grace.Heard(c.Serial())
	return h, l.failIfLost(seen.Lost(h.Place, h.Epoch))
}

func (l *Log) observeHead(h Head) {
	l.size.Freed.Store(h.Freed)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.polled = h.Position - h.Pending
	if h.Position >= l.counted {
		l.counted = h.Position
		l.size.Appended.Store(h.Appended)
	}
	if !h.Provisional { // else nobody has been shown it, so losing it is harmless
		l.seen.Learn(h.Place, false)
	}
	l.guard = max(l.guard, h.Guard)
}

// delivered records that a caller has received the records up to p.
func (l *Log) delivered(p logstate.Place) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.seen.Learn(p, true)
}

// Seen returns what the log has seen of the database so far.
func (l *Log) Seen() logstate.Past {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.seen
}

// settle waits until an Append with an unknown outcome is either durable or can never
// commit. Otherwise it could change what Tail has reported.
func (l *Log) settle(ctx context.Context) error {
	l.mu.Lock()
	inDoubt := l.inDoubt
	l.mu.Unlock()
	if !inDoubt {
		return nil
	}
	return l.RaiseGuard(ctx)
}

// RaiseGuard fences off appends in flight. Afterwards all earlier commits are durable.
func (l *Log) RaiseGuard(ctx context.Context) error {
	var guard int64
	err := l.try(ctx, func(ctx context.Context, c Conn) (err error) {
		guard, err = c.RaiseGuard(ctx)
		return err
	})
	if err != nil {
		return err
	}
	l.mu.Lock()
	l.guard, l.inDoubt = max(l.guard, guard), false
	l.mu.Unlock()
	if guard == 0 {
		_, err = l.queryHead(ctx)
	}
	return err
}
