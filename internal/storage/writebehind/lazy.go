package writebehind

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/lazy"
)

// patience is how long Append waits for the sync of an ordinary batch. On a fast disk, batches are
// therefore as large as without lazy sync, and ordinary writes are durable before they are visible.
const patience = 20 * time.Millisecond

// syncer is the state of lazy sync.
type syncer struct {
	wake    chan struct{} // buffered: somebody waits in Sync
	stopped chan struct{} // closed by Close
	stop    sync.Once

	wanted    atomic.Int64              // the highest position that Sync has asked for
	appending atomic.Int64              // the position for which Append has not returned yet, or 0
	began     atomic.Pointer[time.Time] // of the sync in flight; nil if there is none
}

// SyncLazily lets Append return before a batch is durable: see the package comment. The sync of
// a lazy batch begins within delay. It must be called before Load. After an error, Append stays
// as it was.
func (j *Journaled) SyncLazily(ctx context.Context, delay time.Duration) error {
	if err := j.local.BeginSpill(ctx); err != nil {
		return err
	}
	j.syncer = &syncer{wake: make(chan struct{}, 1), stopped: make(chan struct{})}
	j.behind.lazyDelay = delay
	return nil
}

// appendLazily is Append after SyncLazily.
func (j *Journaled) appendLazily(ctx context.Context, batch *eventlog.Batch) error {
	var data []byte
	if !j.behind.Starved() {
		data = j.local.Spill(batch)
	}
	if data == nil {
		return j.behind.Append(ctx, batch)
	}
	j.syncer.appending.Store(int64(batch.Position()))
	defer j.syncer.appending.Store(0)
	if _, err := j.behind.Add(data, batch, true); err != nil || lazy.All(batch.Records) {
		return err
	}
	wait := patience
	if began := j.syncer.began.Load(); began != nil {
		wait -= time.Since(*began)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	if err := j.Sync(ctx, batch.Position()); errors.Is(err, eventlog.ErrUnknown) {
		return err
	}
	return nil
}

// Sync waits until the batches up to position, which were appended, are durable. The error is
// that of ctx, or an eventlog.ErrUnknown. The sync continues if ctx ends.
func (j *Journaled) Sync(ctx context.Context, position eventlog.Position) error {
	s := j.syncer
	if s == nil {
		return nil
	}
	for ended := error(nil); ; {
		progress := j.behind.awaitDurable(position)
		if progress == nil {
			return nil
		}
		if ended != nil {
			return fmt.Errorf("%w: %w", eventlog.ErrUnknown, ended)
		}
		for was := s.wanted.Load(); was < int64(position); was = s.wanted.Load() {
			if s.wanted.CompareAndSwap(was, int64(position)) {
				signal(s.wake)
			}
		}
		select {
		case <-progress:
		case <-j.Failed():
			ended = j.Err()
		case <-s.stopped:
			ended = eventlog.ErrClosed
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// syncLoop makes batches durable for Sync, until ctx ends or the log fails.
func (j *Journaled) syncLoop(ctx context.Context) {
	s := j.syncer
	for retry := (<-chan time.Time)(nil); j.Err() == nil; {
		select {
		case <-s.wake:
		case <-retry:
		case <-ctx.Done():
			return
		}
		s.began.Store(new(time.Now()))
		if j.syncOnce(ctx, eventlog.Position(s.wanted.Load())) != nil {
			retry = time.After(retryWait) // another program has locked the database
			continue
		}
		s.began.Store(nil)
	}
}

// syncOnce makes the batches up to position durable. The journal needs an fsync for each batch, so
// several go to the database.
func (j *Journaled) syncOnce(ctx context.Context, position eventlog.Position) error {
	batch, err := j.behind.oldestUnsynced()
	if err != nil || batch == nil || batch.Position() > position {
		return err
	}
	if batch.Position() == position {
		data, err := j.local.Journal(ctx, batch)
		if err != nil && !errors.Is(err, eventlog.ErrFull) {
			return err
		}
		if data != nil {
			j.behind.mu.Lock()
			defer j.behind.mu.Unlock()
			j.behind.noteDurable(position)
			return nil
		}
	}
	return j.behind.FlushPatiently(ctx)
}

// oldestUnsynced returns the first batch that is not durable, or nil.
func (w *Log) oldestUnsynced() (*eventlog.Batch, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.durable >= w.head.Position {
		return nil, nil
	}
	return w.batches[w.durable-w.batches[0].base].decoded()
}

// awaitDurable returns nil if position is durable, and otherwise a channel that is closed when
// that may have changed.
func (w *Log) awaitDurable(position eventlog.Position) <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.durable >= position {
		return nil
	}
	if w.progress == nil {
		w.progress = make(chan struct{})
	}
	return w.progress
}

// noteDurable notes that all batches up to position are durable. The caller holds mu.
func (w *Log) noteDurable(position eventlog.Position) {
	w.durable = max(w.durable, position)
	if w.progress != nil {
		close(w.progress)
		w.progress = nil
	}
}
