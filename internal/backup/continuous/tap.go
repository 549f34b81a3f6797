package continuous

import (
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/lazy"
	"github.com/keelson-io/keelson/internal/eventlog/pipeline"
	"github.com/keelson-io/keelson/internal/history/segment"
)

// batch is an encoded batch of the log.
type batch struct {
	position eventlog.Position
	id       eventlog.BatchID
	revision int64
	urgent   bool
	written  int64     // the time of its records; 0 if none has one
	seen     time.Time // zero if it was read from the log later
	payload  []byte
}

// batchOverhead is the approximate memory of a batch without its payload.
const batchOverhead = 128

func (b batch) end() point { return point{b.position, hex.EncodeToString(b.id[:])} }

func encodeBatch(from *eventlog.Batch) batch {
	b := batch{position: from.Position(), id: from.ID, payload: make([]byte, 0, batchSize(from))}
	for i := range from.Records {
		r := &from.Records[i]
		b.payload = segment.Append(b.payload, r)
		b.revision, b.written = max(b.revision, r.Revision.Main), max(b.written, r.Time)
		b.urgent = b.urgent || !lazy.Record(r)
	}
	return b
}

func batchSize(b *eventlog.Batch) (n int) {
	for i := range b.Records {
		n += len(b.Records[i].Key) + len(b.Records[i].Value) + 64
	}
	return n
}

// Tap is a log that remembers the recent batches that a store appends to it or reads from it.
// So a compaction need not wait for the shipper, and a new leader has what the previous one had
// not shipped.
type Tap struct {
	eventlog.Log
	limit int
	wake  chan struct{} // tells the shipper not to wait for its interval; 1 buffered

	mu      sync.Mutex
	batches []batch           // mu; consecutive
	bytes   int               // mu
	newest  eventlog.Position // mu
	urgent  eventlog.Position // mu; of the newest urgent batch
	fresh   int               // mu; bytes since the last wake
}

// NewTap returns a tap that keeps about limit bytes. The store must use it in place of log, and append through Pipeline.
func NewTap(log eventlog.Log, limit int) *Tap {
	return &Tap{Log: log, limit: limit, wake: make(chan struct{}, 1)}
}

// Pipeline returns p, which belongs to the tapped log, with its batches passing through t once they are durable.
func (t *Tap) Pipeline(p pipeline.Log) pipeline.Log { return tappedPipeline{p, t} }

type tappedPipeline struct {
	pipeline.Log
	tap *Tap
}

func (p tappedPipeline) Await(ctx context.Context, b *eventlog.Batch) error {
	err := p.Log.Await(ctx, b)
	if err == nil {
		p.tap.add(b)
	}
	return err
}

// Tail implements eventlog.Log.
func (t *Tap) Tail(ctx context.Context, after eventlog.Position, limit int) ([]eventlog.Batch, error) {
	batches, err := t.Log.Tail(ctx, after, limit)
	for i := 0; err == nil && i < len(batches); i++ {
		t.add(&batches[i])
	}
	return batches, err
}

func (t *Tap) add(from *eventlog.Batch) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if from.Position() <= t.newest {
		return
	}
	tooLarge := batchSize(from) > t.limit
	if from.Base != t.newest || tooLarge {
		t.batches, t.bytes = nil, 0
	}
	if t.newest = from.Position(); tooLarge {
		return
	}
	b := encodeBatch(from)
	if b.seen = time.Now(); b.urgent {
		t.urgent = b.position
	}
	t.batches, t.bytes = append(t.batches, b), t.bytes+cap(b.payload)+batchOverhead
	for t.bytes > t.limit {
		t.dropOldest()
	}
	if t.fresh += len(b.payload); t.fresh >= min(frameBytes, t.limit/4) {
		t.fresh, t.urgent = 0, b.position
		signal(t.wake)
	}
}

func (t *Tap) dropOldest() {
	t.bytes -= cap(t.batches[0].payload) + batchOverhead
	t.batches[0] = batch{}
	t.batches = t.batches[1:]
}

// release forgets the batches before a position.
func (t *Tap) release(position eventlog.Position) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for len(t.batches) > 0 && t.batches[0].position < position {
		t.dropOldest()
	}
}

// following returns the remembered batches after a position. The caller holds mu.
func (t *Tap) following(position eventlog.Position) []batch {
	if len(t.batches) == 0 || position+1 < t.batches[0].position || position >= t.newest {
		return nil
	}
	return t.batches[position+1-t.batches[0].position:]
}

// pending describes the batches after a position, of which there is at least one.
func (t *Tap) pending(position eventlog.Position) (urgent bool, since time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if batches := t.following(position); len(batches) > 0 {
		return t.urgent > position, batches[0].seen
	}
	return true, time.Now()
}

// lagStart returns from when the batches after a position count as lag, or zero if they are not
// remembered. Lazy ones wait on purpose, so the time may be in the future.
func (t *Tap) lagStart(position eventlog.Position, lazyWait time.Duration) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	batches := t.following(position)
	if len(batches) == 0 {
		return time.Time{}
	}
	due := batches[0].seen.Add(lazyWait)
	if i := slices.IndexFunc(batches, func(b batch) bool { return b.urgent }); i >= 0 && batches[i].seen.Before(due) {
		return batches[i].seen
	}
	return due
}

// tailRecords is about how many records are read from the log at a time.
const tailRecords = 500

// read returns about limit bytes of batches after a position, from memory or else from the log.
func (t *Tap) read(ctx context.Context, position eventlog.Position, limit int) (found []batch, err error) {
	t.mu.Lock()
	for _, b := range t.following(position) {
		if found, limit = append(found, b), limit-len(b.payload); limit <= 0 {
			break
		}
	}
	t.mu.Unlock()
	if len(found) > 0 {
		return found, nil
	}
	batches, err := t.Log.Tail(ctx, position, min(tailRecords, limit))
	for i := range batches {
		found = append(found, encodeBatch(&batches[i]))
	}
	return found, err
}

// pointAt returns the point of a position, without a batch ID if the log has no such batch.
func (t *Tap) pointAt(ctx context.Context, position eventlog.Position) (point, error) {
	if position > 0 {
		found, err := t.read(ctx, position-1, 1)
		if err == nil && len(found) > 0 {
			return found[0].end(), nil
		} else if err != nil && !errors.Is(err, eventlog.ErrCompacted) {
			return point{}, err
		}
	}
	return point{Position: position}, nil
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
