package sqllog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/storage/pipeline"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

// Flush is a commit that follows an append in the same round trip, and is still in flight. When it has succeeded, the batch is durable.
type Flush struct {
	Done   chan struct{}
	Err    error // set before Done is closed
	Cancel func()
}

// Pipeline implements pipeline.Log, for drivers whose Conn.Append supports Append.Pipelined.
type Pipeline struct {
	log   *Log
	depth int
}

var _ pipeline.Log = Pipeline{}

// Pipeline returns the pipeline of the log. Each of its depth batches takes a connection.
func (l *Log) Pipeline(depth int) Pipeline { return Pipeline{l, depth} }

// Depth implements pipeline.Log.
func (p Pipeline) Depth() int { return p.depth }

// Send implements pipeline.Log.
func (p Pipeline) Send(ctx context.Context, batch *eventlog.Batch) error {
	return p.log.append(ctx, batch, true)
}

// SendInTurn is an eventlog.TurnFunc.
func (p Pipeline) SendInTurn(ctx context.Context, after eventlog.Position, build func([]eventlog.Batch) (*eventlog.Batch, error)) error {
	return p.log.takeTurn(ctx, &turn{after: after, build: build, pipelined: true})
}

// Rewind implements pipeline.Log.
func (p Pipeline) Rewind() { p.log.provisional.clear() }

// Await implements pipeline.Log.
func (p Pipeline) Await(ctx context.Context, batch *eventlog.Batch) error {
	l := p.log
	b := l.provisional.oldest()
	if b == nil || b.place.ID != batch.ID {
		return l.Fail(fmt.Errorf("batch %d is not the oldest provisional one", batch.Position()))
	}
	var err error
	if !l.awaitWord(ctx, b) {
		err = l.lookUp(ctx, b)
	}
	if !errors.Is(err, pipeline.ErrDropped) {
		l.reportJob(ctx, jobs.Write, err)
	}
	if err != nil {
		return err
	}
	l.delivered(b.place)
	l.provisional.removeOldest()
	return nil
}

// awaitWord reports whether a flush of this instance, or an announcement of another, shows in time that b is durable.
func (l *Log) awaitWord(ctx context.Context, b *provisionalBatch) bool {
	for !b.isDurable() {
		own := l.provisional.nextFlush()
		if own == nil {
			l.Commits.AwaitAnnouncement(ctx, b.place.Position)
			return b.isDurable()
		}
		select {
		case <-b.durable:
			return true
		case <-own.flush.Done:
		case <-time.After(time.Until(own.added.Add(l.Timeout))): // the host may have gone silent
			return false
		}
		if own.flush.Err == nil {
			l.flushed(own.place)
		}
	}
	return true
}

// lookUp makes b durable, unless it is dropped. It ends as soon as a late flush has done that.
func (l *Log) lookUp(ctx context.Context, b *provisionalBatch) error {
	ctx, cancel := context.WithCancel(asCommitter(ctx))
	defer cancel()
	found := make(chan error, 1)
	go func() { found <- l.lookUpInLog(ctx, b.place) }()
	var flushed <-chan struct{}
	own := l.provisional.nextFlush()
	if own != nil {
		flushed = own.flush.Done
	}
	for {
		select {
		case err := <-found:
			if err == nil && b.flush != nil {
				b.flush.Cancel() // it has been overtaken, so its connection is probably dead
			}
			return err
		case <-flushed:
			if flushed = nil; own.flush.Err != nil {
				continue
			}
			l.flushed(own.place)
		case <-b.durable:
		}
		cancel()
		<-found
		return nil
	}
}

// errDeleted is final. Compaction waits for an instance that is present, so this one has been cut off for long.
var errDeleted = fmt.Errorf("%w: a provisional batch was deleted while this instance was cut off", eventlog.ErrCompacted)

func (l *Log) lookUpInLog(ctx context.Context, p sharedlog.Place) error {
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
	return l.proveDurable(ctx, p)
}

// proveDurable is Commits.ProveDurable, and remembers its success.
func (l *Log) proveDurable(ctx context.Context, p sharedlog.Place) error {
	err := l.Commits.ProveDurable(ctx, p)
	if err == nil {
		l.LearnDurable(p)
	}
	return err
}

// CommitAfter makes the visible batch p durable: a commit is durable only after all earlier
// ones. It then reads again, because after a crash or a failover the server may lack p.
func (l *Log) CommitAfter(ctx context.Context, p sharedlog.Place) error {
	if err := l.Report(ctx, true); err != nil {
		return err
	}
	_, err := l.findBatch(ctx, p)
	return err
}

// findBatch returns the page after p, or a pipeline.ErrDropped if the log lacks p. A batch that compaction has deleted counts as found.
func (l *Log) findBatch(ctx context.Context, p sharedlog.Place) (*sharedlog.Page, error) {
	seen := l.Seen()
	page, _, err := l.TailPage(ctx, &sharedlog.Tail{After: p.Position})
	if err != nil {
		return nil, err
	}
	if err := l.failIfLost(seen.Other(nil, page.Epoch)); err != nil {
		return nil, err
	}
	if page.Head < p.Position || (&sharedlog.Past{Given: p}).Other(page.Previous, page.Epoch) != nil {
		return nil, fmt.Errorf("a crash or a failover has lost batch %d: %w", p.Position, pipeline.ErrDropped)
	}
	return page, nil
}

// flushed records that p, a batch of this instance, is durable.
func (l *Log) flushed(p sharedlog.Place) {
	l.LearnDurable(p)
	l.Commits.Appended()
}

// LearnDurable records that the log is durable up to p. Only its position and its ID matter. The ID is zero if it is unknown.
func (l *Log) LearnDurable(p sharedlog.Place) { l.provisional.learn(p) }

// Durable returns the newest place that is known to be durable.
func (l *Log) Durable() sharedlog.Place {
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
func (l *Log) tip() sharedlog.Past {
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
