package writebehind

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
)

// journalDelay is how long the database may lack an ordinary batch. A transaction costs the disk as
// much as ten journal entries. docs/sql.md states this lag.
const journalDelay = 10 * time.Second

// retryWait is the time between attempts to write to a database that another program has
// locked.
const retryWait = time.Second

// Journaled is the log of a server alone. Without SyncLazily, Append returns when a batch is
// durable:
//
//	small ─▶ in the journal; run brings it to the database within journalDelay or lazyDelay
//	large ─▶ in the database, with all that it lacks
//
// Readers get what the database lacks from memory.
type Journaled struct {
	local   *sqlite.Log
	behind  *Log               // with the newest batches
	syncer  *syncer            // nil without SyncLazily
	cancel  context.CancelFunc // ends run; nil before Load
	stopped sync.WaitGroup     // run

	onAppend func(appendIt func() error) error // for tests; else nil
}

var _ eventlog.Log = (*Journaled)(nil)

// NewJournaled returns the log in local, which nobody else writes to. Close closes local.
func NewJournaled(local *sqlite.Log) *Journaled {
	j := &Journaled{local: local, behind: New(local, eventlog.Head{})}
	j.behind.Delay, j.behind.Patient = journalDelay, func() bool { return true }
	return j
}

// Load implements eventlog.Log.
func (j *Journaled) Load(ctx context.Context, fn func(*eventlog.Record) error) (eventlog.Head, error) {
	head, err := j.behind.Load(ctx, fn)
	if err != nil {
		return head, err
	}
	j.start(context.WithoutCancel(ctx))
	return head, nil
}

// start starts run.
func (j *Journaled) start(ctx context.Context) {
	ctx, j.cancel = context.WithCancel(ctx)
	j.stopped.Go(func() { jobs.Do(jobs.WriteBehind, func() { j.run(ctx) }) })
	if j.syncer != nil {
		j.stopped.Go(func() { jobs.Do(jobs.WriteBehind, func() { j.syncLoop(ctx) }) })
	}
}

// run writes what is in the journal to the database, until ctx ends or the log fails.
func (j *Journaled) run(ctx context.Context) {
	for j.behind.Run(ctx) != nil && j.Err() == nil {
		select { // another program has locked the database; meanwhile the journal fills up
		case <-time.After(retryWait):
		case <-ctx.Done():
		}
	}
}

// Head implements eventlog.Log.
func (j *Journaled) Head(ctx context.Context) (eventlog.Position, error) {
	if _, err := j.local.Head(ctx); err != nil {
		return 0, err
	}
	head := j.behind.Head()
	if j.syncer != nil && head > 0 && j.syncer.appending.Load() == int64(head) {
		head-- // reads need not wait for it
	}
	return head, nil
}

// Append implements eventlog.Log.
func (j *Journaled) Append(ctx context.Context, batch *eventlog.Batch) error {
	if _, err := j.local.Head(ctx); err != nil {
		return err
	}
	if err := j.behind.Check(batch); err != nil {
		return err
	}
	if hook := j.onAppend; hook != nil {
		return hook(func() error { return j.append(ctx, batch) })
	}
	return j.append(ctx, batch)
}

// append is Append for a batch that follows the head.
func (j *Journaled) append(ctx context.Context, batch *eventlog.Batch) error {
	if j.syncer != nil {
		return j.appendLazily(ctx, batch)
	}
	if !j.behind.Starved() {
		data, err := j.local.Journal(ctx, batch)
		if err != nil {
			return err
		}
		if data != nil {
			_, err = j.behind.Add(data, batch, true) // not stale: Append has checked the head
			return err
		}
	}
	return j.behind.Append(ctx, batch)
}

// Tail implements eventlog.Log.
func (j *Journaled) Tail(ctx context.Context, after eventlog.Position, limit int) ([]eventlog.Batch, error) {
	if _, err := j.local.Head(ctx); err != nil {
		return nil, err
	}
	return j.behind.Tail(ctx, after, limit)
}

// Values implements eventlog.Log.
func (j *Journaled) Values(ctx context.Context, seqs []int64, loan *eventlog.Loan) ([][]byte, error) {
	if _, err := j.local.Head(ctx); err != nil {
		return nil, err
	}
	return j.behind.Values(ctx, seqs, loan)
}

// Records implements eventlog.Log.
func (j *Journaled) Records(ctx context.Context, seqs []int64) ([]eventlog.Record, []int64, error) {
	if len(seqs) > 0 && j.behind.lacks(seqs[len(seqs)-1]) {
		if err := j.behind.Flush(ctx); err != nil {
			return nil, nil, err
		}
	}
	return j.local.Records(ctx, seqs)
}

// Compact implements eventlog.Log.
func (j *Journaled) Compact(ctx context.Context, seqs []int64) error {
	if err := j.behind.Flush(ctx); err != nil { // else it does not know yet what may be deleted
		return err
	}
	return j.local.Compact(ctx, seqs)
}

// Scan implements eventlog.Log. It writes nothing, and so works on a full disk, too.
func (j *Journaled) Scan(ctx context.Context, begin func(eventlog.Position) (int64, error)) (eventlog.Scan, error) {
	s := &journaledScan{}
	var err error
	s.Scan, err = j.local.Scan(ctx, func(head eventlog.Position) (stored int64, err error) {
		if s.through, err = begin(head); err != nil {
			return 0, err
		}
		stored, s.newest = j.behind.split(s.through)
		return stored, nil
	})
	if err != nil {
		return nil, err
	}
	return s, nil
}

// journaledScan is a Scan of the database, and then of the batches that it lacked.
type journaledScan struct {
	eventlog.Scan
	newest  []*appliedBatch
	through int64 // seq
}

// Records implements eventlog.Scan.
func (s *journaledScan) Records(ctx context.Context, fn func([]eventlog.Record) error) error {
	if err := s.Scan.Records(ctx, fn); err != nil {
		return err
	}
	for _, a := range s.newest {
		b, err := eventlog.DecodeBatch(a.data)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		for rest := b.Records[:min(a.last, s.through)-a.first+1]; len(rest) > 0; {
			n := 0
			for size := 0; n < len(rest) && size < eventlog.ScanBytes; n++ {
				size += len(rest[n].Key) + len(rest[n].Value)
			}
			if err := fn(rest[:n]); err != nil {
				return err
			}
			rest = rest[n:]
		}
	}
	return nil
}

// Defragment implements eventlog.Log.
func (j *Journaled) Defragment(ctx context.Context, c eventlog.Cleanup) error {
	return j.local.Defragment(ctx, c)
}

// Failed is closed when the log has failed; Err then returns the reason.
func (j *Journaled) Failed() <-chan struct{} { return j.local.Failed() }

// Err returns the reason if the log has failed, or nil.
func (j *Journaled) Err() error { return j.local.Err() }

// Stats returns the figures of the database.
func (j *Journaled) Stats() sqlite.Stats { return j.local.Stats() }

// Size implements eventlog.Log.
func (j *Journaled) Size() eventlog.Size { return j.behind.Size() }

// Close implements eventlog.Log. If the database cannot take the newest batches, the next
// Open finds them in the journal or the spill.
func (j *Journaled) Close() error {
	if j.cancel != nil {
		j.cancel()
		j.stopped.Wait()
		if j.Err() == nil {
			_ = j.behind.Flush(context.Background())
		}
	}
	if j.syncer != nil {
		j.syncer.stop.Do(func() { close(j.syncer.stopped) })
	}
	return j.local.Close()
}
