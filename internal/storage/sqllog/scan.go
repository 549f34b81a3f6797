package sqllog

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/eventlog"
)

const (
	// MaxScans may be open at once, such as a client's snapshot and a backup.
	MaxScans = 4

	scanRows = 1000 // per page

	// holdLimit is how long a Scan waits for a compaction, before it suspects that its commit waits for a standby.
	holdLimit = 2 * time.Second
)

// errNoConnection is a timeout and not ErrUnavailable, which clients retry at once: each attempt
// would block writes again.
var errNoConnection = fmt.Errorf("no second database connection became available; a connection pooler must allow one for each snapshot, and one more: %w",
	context.DeadlineExceeded)

// scan is an eventlog.Scan: a transaction that sees one state of the database, whatever is
// deleted meanwhile. Each page is a separate statement, so that none runs for long.
type scan struct {
	log      *Log
	through  int64   // seq
	snapshot Querier // nil after Close
	end      func()  // ends the snapshot; nil if it belongs to the caller
	release  func()  // frees its slot among the open Scans; nil if it has none
}

// Scan implements eventlog.Log. Compaction is held off until the snapshot has begun, so that
// nothing that begin relies on is deleted.
func (l *Log) Scan(ctx context.Context, begin func(eventlog.Position) (int64, error)) (_ eventlog.Scan, err error) {
	if err := l.acquire(ctx, l.scans); err != nil {
		return nil, err
	}
	s := &scan{log: l, release: func() { <-l.scans }}
	defer func() {
		if err != nil {
			_ = s.Close() // never fails
		}
	}()
	if err := l.acquire(ctx, l.scanStarts); err != nil {
		return nil, err
	}
	defer func() { <-l.scanStarts }()
	bounded, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	defer l.watchLocks()()
	var refused error
	err = s.start(bounded, func(head eventlog.Position) error {
		if s.through, refused = begin(head); refused == nil {
			return s.begin(bounded)
		}
		if confirmed := max(l.Seen().Given.Position, l.Durable().Position); confirmed < head && l.Ready(ctx) == nil {
			refused = advice.Tag(errUnconfirmed, refused)
		}
		return refused
	})
	switch {
	case refused != nil:
		return nil, refused
	case err != nil:
		return nil, l.scanError(ctx, l.unlessHidden(ctx, err))
	}
	return s, nil
}

// start calls open, which opens the snapshot, so that no record is deleted between the read of the head and the snapshot.
//
// It prefers the lock, without which a busy compaction would make every attempt fail. But a commit that waits for a standby keeps
// that lock for the whole outage. Nothing is deleted meanwhile, which is enough if the snapshot shows it.
func (s *scan) start(ctx context.Context, open func(head eventlog.Position) error) error {
	l := s.log
	if held, err := l.tryHold(ctx, open); held || !errors.Is(err, context.Canceled) && !l.Errors.Class(err).Transient {
		return err
	}
	before, err := l.queryHead(ctx)
	if err != nil {
		return err
	}
	if err := open(before.Position - before.Pending); err != nil {
		return err
	}
	after, err := scanCounters(s.snapshot.QueryRow(ctx, l.SQL.Counters))
	if err != nil || after.Freed == before.Freed {
		return err
	}
	s.endSnapshot()
	return l.Pool.HoldCompaction(ctx, open)
}

// tryHold is Pool.HoldCompaction, but waits for the lock only for holdLimit. It reports whether it has called fn.
func (l *Log) tryHold(ctx context.Context, fn func(head eventlog.Position) error) (held bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	limit := time.AfterFunc(holdLimit, cancel)
	defer limit.Stop()
	err = l.Pool.HoldCompaction(ctx, func(head eventlog.Position) error {
		if held = limit.Stop(); !held {
			return context.Canceled
		}
		return fn(head)
	})
	return held, err
}

// Scanning reports whether a Scan is open.
func (l *Log) Scanning() bool { return len(l.scans) > 0 }

func (l *Log) acquire(ctx context.Context, semaphore chan<- struct{}) error {
	if err := l.Ready(ctx); err != nil {
		return err
	}
	select {
	case semaphore <- struct{}{}:
		return nil
	case <-l.Done():
		return eventlog.ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	}
}

// begin opens the snapshot and checks it for lost commits.
func (s *scan) begin(ctx context.Context) error {
	l := s.log
	// The caller holds a connection. If it is a pooler's last one, writes wait too, so give up
	// before they time out.
	opening, cancel := context.WithTimeout(ctx, max(l.Timeout, DefaultTimeout)*4/5)
	defer cancel()
	q, end, err := l.openSnapshot(opening, ReadOnly)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		return errNoConnection
	}
	if err != nil {
		return err
	}
	s.snapshot, s.end = q, end
	if err := l.hiddenRecords(ctx, q); err != nil {
		return err
	}
	seen := l.Seen()
	var lineage Lineage
	if err := q.QueryRow(ctx, l.SQL.Lineage, int64(seen.Given.Position)).Scan(&lineage.Epoch, &lineage.Batch); err != nil {
		return err
	}
	return l.failIfLost(seen.Other(lineage.Batch, lineage.Epoch))
}

// scanError classifies the error of a Scan. It cannot be retried: the snapshot is gone.
func (l *Log) scanError(ctx context.Context, err error) error {
	l.noteRefusal(err)
	if errors.Is(err, errNoConnection) || !l.Errors.Class(err).Transient {
		err = l.Errors.Wrap(err)
	} else if ended := l.Ready(ctx); ended != nil {
		err = ended
	} else {
		err = l.Unavailable(err)
	}
	return fmt.Errorf("scan %s: %w", l.Database, err)
}

// Records implements eventlog.Scan.
func (s *scan) Records(ctx context.Context, fn func([]eventlog.Record) error) error {
	if s.snapshot == nil {
		return eventlog.ErrClosed
	}
	return eventlog.EachPage(ctx, s.through, s.page, func() bool { return true }, fn)
}

// page fills p with records, starting at seq from.
func (s *scan) page(ctx context.Context, p *eventlog.Page, from int64) error {
	if err := s.log.Ready(ctx); err != nil {
		return err
	}
	bounded, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	var seq int64
	var header, key, value sql.RawBytes                                         // p.Add copies them
	args := []any{max(from, 1), s.through, scanRows, int64(eventlog.ScanBytes)} // seq 0 is not a record
	if err := s.snapshot.Each(bounded, s.log.SQL.Scan, args, []any{&seq, &header, &key, &value}, func() error {
		return p.Add(seq, header, key, value)
	}); err != nil {
		return s.log.scanError(ctx, err)
	}
	return nil
}

// Close implements eventlog.Scan.
func (s *scan) Close() error {
	s.endSnapshot()
	if s.release != nil {
		s.release()
	}
	s.release = nil
	return nil
}

func (s *scan) endSnapshot() {
	if s.end != nil {
		s.end()
	}
	s.snapshot, s.end = nil, nil
}
