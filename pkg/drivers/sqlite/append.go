package sqlite

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
)

const insertRecord = "INSERT INTO log (seq, revision, batch, header, key, value) VALUES (?, ?, ?, ?, ?, ?)"

// writer is the connection that writes, and the right to use it.
//
// Invariant: only the holder of the token writes. The fields below the token belong to
// its holder, as do fields of other groups that say so.
type writer struct {
	waiting    atomic.Int32  // Appends that wait for the token
	lastCommit atomic.Int64  // the time, in Unix nanoseconds
	marked     atomic.Bool   // the file has the mark; only the holder of the token changes this
	token      chan struct{} // holds the one token; waiters get it in the order in which they asked

	*conn
	countDue bool // count the pages before this transaction commits
	copies   []*Copy
	onCommit func(commit func() error) error // for tests; else nil
}

// acquire takes the write token.
func (l *Log) acquire(ctx context.Context) error {
	if err := errors.Join(l.check(), ctx.Err()); err != nil {
		return err
	}
	select {
	case <-l.writer.token:
	case <-l.done:
		return eventlog.ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := l.check(); err != nil {
		l.release()
		return err
	}
	return nil
}

func (l *Log) release() { l.writer.token <- struct{}{} }

// Append implements eventlog.Log.
//
// After a crash, SQLite replays the WAL up to the last commit with correct checksums, so
// a batch is there whole or not at all. An error of COMMIT does not tell which: the
// frames may have reached the file although the fsync failed. The result is then
// ErrUnknown, and the Log ends, since the kernel may have dropped the pages that it could
// not write. The next Open shows the outcome. A lack of space is noticed before the
// fsync, and nothing of the batch remains.
func (l *Log) Append(ctx context.Context, batch *eventlog.Batch) error {
	return l.AppendAll(ctx, batch)
}

// AppendAll appends one or more consecutive batches in one transaction. Everything that
// Append says about one batch holds for all of them together.
func (l *Log) AppendAll(ctx context.Context, batches ...*eventlog.Batch) error {
	l.writer.waiting.Add(1)
	err := l.acquire(ctx)
	l.writer.waiting.Add(-1)
	if err != nil {
		return err
	}
	defer l.release()

	if err := l.head.check(batches); err != nil {
		return err
	}
	if err := l.mark(); err != nil {
		return err
	}
	if err := l.retryOnFull(addedBytes(batches), func() error { return l.appendAll(batches) }); err != nil {
		return err
	}
	l.writeReceipt()
	return nil
}

// retryOnFull runs write, and repeats it while it finds no space and the reserve still has
// some. bytes is about how much it writes. The reserve is not used for a write that is
// larger than the reserve.
func (l *Log) retryOnFull(bytes int64, write func() error) error {
	for {
		err := l.diagnose(write())
		if !isFull(err) {
			return err
		}
		if reserve := l.space.Reserve(); reserve > 0 && bytes > reserve || !l.space.GiveUp() {
			return err
		}
	}
}

// appendAll is AppendAll for the holder of the token.
func (l *Log) appendAll(batches []*eventlog.Batch) error {
	start := time.Now()
	if err := l.begin(); err != nil {
		return l.fail(err)
	}
	pending, compacts := l.compaction.pending, false
	var err error
	for _, batch := range batches {
		if err == nil {
			err = l.insert(batch)
		}
	}
	if err == nil {
		compacts, err = l.piggyback()
	}
	if err != nil {
		l.compaction.pending = pending
		return l.rollback(err)
	}
	l.writer.countDue = l.size.uncounted.Add(addedBytes(batches)) >= countEvery || compacts
	if err := l.commit(); isFull(err) {
		l.compaction.pending = pending
		return err
	} else if err != nil {
		return fmt.Errorf("%w: %w", eventlog.ErrUnknown, err)
	}
	for _, batch := range batches {
		l.head.note(batch)
	}
	l.compaction.pace.note(start)
	l.afterCommit()
	return nil
}

func (l *Log) insert(batch *eventlog.Batch) error {
	var row eventlog.Row
	var header []byte
	for i := range batch.Records {
		r, id := &batch.Records[i], &batch.ID
		if i > 0 {
			id = nil
		}
		row, header = eventlog.AppendRow(header[:0], r, id)
		if err := l.writer.exec(insertRecord, r.Seq, r.Revision.Main, row.Batch, row.Header, row.Key, row.Value); err != nil {
			return fmt.Errorf("insert record %d: %w", r.Seq, err)
		}
	}
	return nil
}

// addedBytes estimates how many bytes a transaction with batches adds to the database and
// the WAL.
func addedBytes(batches []*eventlog.Batch) int64 {
	bytes := int64(pageSize)
	for _, batch := range batches {
		for i := range batch.Records {
			bytes += int64(len(batch.Records[i].Key) + len(batch.Records[i].Value))
		}
	}
	return bytes
}

// begin starts a write transaction.
func (l *Log) begin() error {
	l.writer.countDue = true
	return l.writer.exec("BEGIN IMMEDIATE")
}

// rollback ends a transaction because of err, which it returns. Nothing of the
// transaction remains. If the rollback fails, only the end of the log can guarantee this:
// the connection must not be used again.
func (l *Log) rollback(err error) error {
	err = l.fail(err)
	if info, statErr := os.Stat(l.path + "-wal"); statErr == nil {
		l.wal.bytes.Store(info.Size()) // the written frames stay in the file until it is truncated
	}
	// After some errors SQLite has already rolled back. The second rollback then returns
	// an error that means nothing. So BEGIN and ROLLBACK test the resulting state.
	_ = l.writer.exec("ROLLBACK")
	if beginErr := l.writer.exec("BEGIN"); beginErr != nil {
		return l.fail(fmt.Errorf("%w: roll back: %w (after %w)", eventlog.ErrFailed, beginErr, err))
	}
	if rollbackErr := l.writer.exec("ROLLBACK"); rollbackErr != nil {
		return l.fail(fmt.Errorf("%w: roll back: %w (after %w)", eventlog.ErrFailed, rollbackErr, err))
	}
	return err
}

// commit ends the transaction that begin has started. Any error except ErrFull ends the
// log. With ErrFull the commit frame is not in the WAL, the transaction is rolled back,
// and earlier fsyncs are not in doubt.
func (l *Log) commit() error {
	if l.writer.countDue {
		if err := l.countPages(); err != nil {
			return l.fail(fmt.Errorf("%w: %w", eventlog.ErrFailed, err))
		}
	}
	commit := func() error { return l.writer.exec("COMMIT") }
	if hook := l.writer.onCommit; hook != nil {
		once := commit
		commit = func() error { return hook(once) }
	}
	if err := commit(); err != nil {
		if err := l.diagnose(err); isFull(err) {
			l.size.uncounted.Store(countEvery) // the result of countPages is out of date
			return l.rollback(err)
		}
		return l.fail(fmt.Errorf("%w: commit: %w", eventlog.ErrFailed, err))
	}
	l.compaction.left.Store(int64(len(l.compaction.pending)))
	for _, c := range l.writer.copies {
		c.note()
	}
	return nil
}

// head describes the newest batch. It belongs to the holder of writer's token, but
// everybody may read the position.
type head struct {
	position   atomic.Int64
	seq        int64
	revision   int64 // newest main revision; 0 until Load
	compaction int64 // seq of the newest KindCompact record; 0 until Load
}

// now returns the head in the form that other packages use.
func (h *head) now() eventlog.Head {
	return eventlog.Head{Position: eventlog.Position(h.position.Load()), Seq: h.seq, Revision: h.revision}
}

// check returns an error unless the batches follow the head and each other.
func (h *head) check(batches []*eventlog.Batch) error {
	position, seq := h.position.Load(), h.seq
	for _, batch := range batches {
		if int64(batch.Base) != position {
			return fmt.Errorf("%w: it is at %d, the batch is based on %d", eventlog.ErrStale, position, batch.Base)
		}
		if err := batch.Check(seq); err != nil {
			return err
		}
		position++
		seq += int64(len(batch.Records))
	}
	return nil
}

// note makes batch, which is committed, the newest one.
func (h *head) note(batch *eventlog.Batch) {
	for i := range batch.Records {
		r := &batch.Records[i]
		h.seq = r.Seq
		switch r.Kind {
		case eventlog.KindCompact:
			h.compaction = r.Seq
		case eventlog.KindPut, eventlog.KindDelete:
			h.revision = max(h.revision, r.Revision.Main)
		}
	}
	h.position.Store(int64(batch.Position()))
}
