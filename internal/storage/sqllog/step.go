package sqllog

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// A crash or a failover takes back the newest commits, of any kind. An append names the batch before it, so it cannot follow one that
// is gone. A step does the same for other work. It is a transaction that raises a counter of this instance, and it commits only if
// the database still has the instance's previous step, and the batches that the instance has read:
//
//	step 1      step 2      step 3            step 4               step 5
//	Load ────── list the ── store a segment ─ delete versions ──── delete their tombstones
//	            history                       ╰─ lost in a failover  ╰─ finds the counter at 3: the log fails, and is loaded again
//
// Invariant: if the database has a step, it has all that the instance's earlier steps have written or seen, whoever wrote it. So a read
// on which later writes depend is a step too, and so is a retry that finds its work done. Nothing here waits for a replica to be safe.

// StepSQL has the statements of steps. The counters are rows of the roster's table.
type StepSQL struct {
	Read  string // position, name -> position of the head, epoch, batch id at that position, the counter or NULL
	Count string // name, counter
}

const (
	// stepPrefix begins the name of a counter. No instance has such a name, so status ignores the row.
	stepPrefix = "steps/"

	// stepInterval is the longest pause between the steps of a server. It bounds how long a lost step goes unnoticed.
	stepInterval = 30 * time.Second
)

// steps is a sequence of steps.
type steps struct {
	name string
	busy chan struct{} // has an element during a step
	sent uint64        // busy; the counter of the last attempt
	done uint64        // busy; the counter of the last step that is known to have committed
}

func newSteps() *steps { return &steps{name: stepPrefix + rand.Text(), busy: make(chan struct{}, 1)} }

// counter is a number in the form in which it is stored, and compares correctly as bytes.
func counter(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// step runs fn in a step, with retries until timeout. If the previous step is gone, the log fails.
func (l *Log) step(ctx context.Context, timeout time.Duration, fn func(context.Context, Conn) error) error {
	if err := l.acquire(ctx, l.steps.busy); err != nil {
		return err
	}
	defer func() { <-l.steps.busy }()
	return l.Retry(ctx, timeout, func(ctx context.Context) error {
		return l.Pool.With(ctx, func(c Conn) error {
			err := l.tryStep(ctx, c, fn)
			if !errors.Is(err, errNoCounter) || !l.Errors.Class(err).NoTables {
				return err
			}
			if err := c.Exec(ctx, l.Statuses.Create); err != nil {
				return l.Unavailable(cannotCreate("status", err))
			}
			return l.tryStep(ctx, c, fn)
		})
	})
}

func (l *Log) tryStep(ctx context.Context, c Conn, fn func(context.Context, Conn) error) error {
	if _, err := l.checkHead(ctx, c); err != nil {
		return err
	}
	err := c.Durably(ctx, func() error {
		if err := l.checkPremise(ctx, c); err != nil {
			return err
		}
		if err := fn(ctx, c); err != nil {
			return err
		}
		return l.countStep(ctx, c)
	})
	if lost, ok := errors.AsType[*LostError](err); ok {
		return l.failIfLost(lost.Cause)
	}
	if errors.Is(err, eventlog.ErrTakenBack) {
		return l.Fail(eventlog.ErrTakenBack)
	}
	if err == nil {
		l.steps.done = l.steps.sent
	}
	return err
}

var errBehind = errors.New("the database host has changed, and lacks batches")

// checkPremise begins a step. Only a read in the same transaction is certain to come from the host that commits it.
func (l *Log) checkPremise(ctx context.Context, c Conn) error {
	seen := l.Seen()
	var head Head
	var batch, stored []byte
	err := c.QueryRow(ctx, l.Steps.Read, int64(seen.Given.Position), l.steps.name).Scan(&head.Position, &head.Epoch, &batch, &stored)
	if err != nil {
		return explainCounter(err)
	}
	if head.Position < seen.Given.Position {
		return errBehind // the next attempt's checkHead judges it
	}
	if cause := seen.Other(batch, head.Epoch); cause != nil {
		return &LostError{Cause: cause}
	}
	if l.steps.done == 0 || bytes.Compare(stored, counter(l.steps.done)) >= 0 {
		return nil
	}
	// Loading again would not help if the counter cannot be written.
	if err := l.countStep(ctx, c); err != nil {
		return err
	}
	return eventlog.ErrTakenBack
}

// countStep raises the counter in q's transaction.
func (l *Log) countStep(ctx context.Context, q Querier) error {
	l.steps.sent++
	return explainCounter(q.Exec(ctx, l.Steps.Count, l.steps.name, counter(l.steps.sent)))
}

var errNoCounter = errors.New("cannot record the change in the table status (keelson_status on MySQL)")

func explainCounter(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", errNoCounter, err)
}

// commitLoad makes the snapshot q the first step: the store relies on the deletions that it has seen. A server can serve without
// that step, so a failure is left to the next one, which misses the counter.
func (l *Log) commitLoad(ctx context.Context, q Querier) {
	l.steps.busy <- struct{}{}
	defer func() { <-l.steps.busy }()
	ctx, cancel := context.WithTimeout(ctx, l.Timeout)
	defer cancel()
	if l.countStep(ctx, q) == nil {
		_ = q.Exec(ctx, "COMMIT")
	}
	l.steps.done = l.steps.sent
}

// stepLoop makes empty steps until ctx ends. They notice a loss while there is nothing to do, and keep the counter from being pruned.
func (l *Log) stepLoop(ctx context.Context) {
	l.bestEffort(ctx, l.Statuses.Prune) // else the next instance does it
	l.Repeat(ctx, stepInterval, func(ctx context.Context) {
		_ = l.step(ctx, l.Timeout, func(context.Context, Conn) error { return nil }) // the jobs that need steps report errors
	})
}
