package sqllog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/pipeline"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

// Flush is a commit that follows an append in the same round trip, and is still in flight. When it has succeeded, the batch is durable.
type Flush struct {
	Done   chan struct{}
	Err    error  // set before Done is closed
	Cancel func() // closes the connection; the database continues to wait
}

// Pipeline implements pipeline.Log, for drivers whose Conn.Append supports Append.Pipelined.
type Pipeline struct {
	log   *Log
	depth func() int
}

var _ pipeline.Log = Pipeline{}

// Pipeline returns the pipeline of the log. Each of its depth batches takes a connection.
func (l *Log) Pipeline(depth func() int) Pipeline { return Pipeline{l, depth} }

// Depth implements pipeline.Log.
func (p Pipeline) Depth() int { return p.depth() }

// Send implements pipeline.Log.
func (p Pipeline) Send(ctx context.Context, batch *eventlog.Batch) error {
	return p.log.append(ctx, batch, true)
}

// SendInTurn is an eventlog.TurnFunc.
func (p Pipeline) SendInTurn(ctx context.Context, after eventlog.Position, build func([]eventlog.Batch) (*eventlog.Batch, error)) error {
	return p.log.takeTurn(ctx, &turn{after: after, build: build, pipelined: true})
}

// Ready implements pipeline.Log.
func (p Pipeline) Ready() bool {
	b := p.log.provisional.oldest()
	return b != nil && b.isDurable()
}

// Rewind implements pipeline.Log.
func (p Pipeline) Rewind() {
	p.log.provisional.cancelFlushes()
	p.log.provisional.clear()
}

// Await implements pipeline.Log.
func (p Pipeline) Await(ctx context.Context, batch *eventlog.Batch) error {
	l := p.log
	b := l.provisional.oldest()
	if b == nil || b.place.ID != batch.ID {
		return l.Fail(fmt.Errorf("batch %d is not the oldest provisional one", batch.Position()))
	}
	err := l.await(ctx, b)
	if !errors.Is(err, pipeline.ErrDropped) {
		l.reportJob(ctx, jobs.Write, err)
	}
	if err != nil {
		return err
	}
	if b.flush != nil && !isClosed(b.flush.Done) {
		time.AfterFunc(l.Timeout, b.flush.Cancel) // nobody checks it any more, and a lost answer would occupy its connection forever
	}
	l.delivered(b.place)
	l.provisional.removeOldest()
	return nil
}

// flushCheck is how often an instance checks that a flush which takes long is still waiting in the database.
const flushCheck = time.Second

var errSlowFlush = errors.New("a commit has not finished; if the database has a synchronous standby, check that it is running")

// await waits for a flush of this instance, or else for an announcement of another. Only if neither comes does it look b up.
func (l *Log) await(ctx context.Context, b *provisionalBatch) error {
	for began := time.Now(); !b.isDurable(); {
		own := l.provisional.nextFlush()
		if own == nil {
			if l.Commits.AwaitAnnouncement(ctx, b.place.Position) && b.isDurable() {
				return nil
			}
			return l.lookUp(asCommitter(ctx), b.place)
		}
		select {
		case <-b.durable:
		case <-own.flush.Done:
			if own.flush.Err == nil {
				l.flushed(own.place)
			}
		case <-time.After(flushCheck):
			if err := l.checkFlush(ctx, own); err != nil {
				return err
			}
			if time.Since(began) > l.Timeout && !isClosed(own.flush.Done) {
				return l.Unavailable(errSlowFlush)
			}
		}
	}
	return nil
}

// checkFlush ends the flushes that the primary does not have: their host has gone silent, or their answers are lost.
func (l *Log) checkFlush(ctx context.Context, own *provisionalBatch) error {
	if time.Since(own.added) < l.Timeout {
		return nil
	}
	h, err := l.queryHead(ctx)
	if err != nil {
		return err
	}
	if waits := h.Position-h.Pending < own.place.Position && own.place.Position <= h.Position; !waits {
		l.provisional.cancelFlushes()
	}
	return nil
}

// errDeleted is final. Compaction waits for an instance that is present, so this one has been cut off for long.
var errDeleted = fmt.Errorf("%w: a provisional batch was deleted while this instance was cut off", eventlog.ErrCompacted)

// lookUp makes p durable, unless it is dropped. One commit does that for the later provisional batches as well.
func (l *Log) lookUp(ctx context.Context, p logstate.Place) error {
	page, err := l.findBatch(ctx, p)
	switch {
	case err != nil:
		return err
	case len(page.Previous) == 0:
		return l.Fail(errDeleted)
	case page.Durable >= p.Position:
		l.LearnDurable(p)
		return nil
	}
	if newest, _ := l.provisional.newest(); newest != p {
		if err := l.proveDurable(ctx, newest); !errors.Is(err, pipeline.ErrDropped) {
			return err
		}
	}
	return l.proveDurable(ctx, p)
}

// proveDurable is Commits.ProveDurable, and remembers its success.
func (l *Log) proveDurable(ctx context.Context, p logstate.Place) error {
	err := l.Commits.ProveDurable(ctx, p)
	if err == nil {
		l.LearnDurable(p)
	}
	return err
}

// CommitAfter makes the visible batch p durable: a commit is durable only after all earlier
// ones. It then reads again, because after a crash or a failover the server may lack p.
func (l *Log) CommitAfter(ctx context.Context, p logstate.Place) error {
	if err := l.Report(ctx, true); err != nil {
		return err
	}
	_, err := l.findBatch(ctx, p)
	return err
}

// findBatch returns the page after p, or a pipeline.ErrDropped if the log lacks p. A batch that compaction has deleted counts as found.
func (l *Log) findBatch(ctx context.Context, p logstate.Place) (*Page, error) {
	seen := l.Seen()
	page, _, err := l.TailPage(ctx, &Tail{After: p.Position})
	if err != nil {
		return nil, err
	}
	if err := l.failIfLost(seen.Other(nil, page.Epoch)); err != nil {
		return nil, err
	}
	if page.Head < p.Position || (&logstate.Past{Given: p}).Other(page.Previous, page.Epoch) != nil {
		return nil, fmt.Errorf("a crash or a failover has lost batch %d: %w", p.Position, pipeline.ErrDropped)
	}
	return page, nil
}

// flushed records that p, a batch of this instance, is durable.
func (l *Log) flushed(p logstate.Place) {
	l.LearnDurable(p)
	l.Commits.Appended()
}

// LearnDurable records that the log is durable up to p. Only its position and its ID matter. The ID is zero if it is unknown.
func (l *Log) LearnDurable(p logstate.Place) { l.provisional.learn(p) }

// Durable returns the newest place that is known to be durable.
func (l *Log) Durable() logstate.Place {
	p, _ := l.provisional.known()
	return p
}

// AwaitDurable reports whether the log is known within limit to be durable up to position.
func (l *Log) AwaitDurable(position eventlog.Position, limit time.Duration) bool {
	late := time.After(limit)
	for {
		p, more := l.provisional.known()
		if p.Position >= position {
			return true
		}
		select {
		case <-more:
		case <-late:
			return false
		}
	}
}

// tip is Seen for the next append, which follows the provisional batches.
func (l *Log) tip() logstate.Past {
	p, ok := l.provisional.newest() // first: Await delivers a batch before it removes it
	past := l.Seen()
	if ok {
		past.Given = p
		if p.Position >= past.Seen.Position {
			past.Seen = p
		}
	}
	return past
}
