package service

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// A call to a network share can block forever, and cannot be canceled. This file keeps such calls
// from holding anything that the server needs.

// sideTimeout limits a look at one backup location on behalf of the other.
const sideTimeout = 10 * time.Second

var errNoAnswer = errors.New("it does not answer")

// within returns the result of fn, or abandons it after limit.
func within[T any](ctx context.Context, limit time.Duration, fn func(context.Context) (T, error)) (T, error) {
	ctx, cancel := objstore.WithTimeout(ctx, limit, errNoAnswer)
	defer cancel()
	return objstore.Await(ctx, func() (T, error) { return fn(ctx) })
}

// stopTimeout is how long shutdown waits for a running backup or restore.
const stopTimeout = 10 * time.Second

// task is a goroutine that may never return. A nil task has finished.
type task struct {
	cancel context.CancelFunc
	done   chan struct{}
}

func startTask(ctx context.Context, job jobs.Job, run func(context.Context)) *task {
	ctx, cancel := context.WithCancel(ctx)
	t := &task{cancel, make(chan struct{})}
	go func() {
		defer close(t.done)
		jobs.Do(job, func() { run(ctx) })
	}()
	return t
}

func (t *task) stop() {
	if t != nil {
		t.cancel()
	}
}

// wait reports whether the task has finished within limit.
func (t *task) wait(limit time.Duration) bool {
	if t == nil {
		return true
	}
	select {
	case <-t.done:
		return true
	case <-time.After(limit):
		return false
	}
}

// awaitRestore runs a step of --restore-if-empty, without which the server must not serve. It logs
// a long wait, and abandons a step that does not return after ctx has ended.
func (s *Service) awaitRestore(ctx context.Context, step func(context.Context) error) error {
	done := make(chan error, 1)
	go func() { done <- step(ctx) }()
	for pause := sideTimeout; ctx.Err() == nil; pause = time.Minute {
		select {
		case err := <-done:
			return err
		case <-time.After(pause):
			s.Log.WithField("backup", cmp.Or(s.Continuous, s.Dir)).Warn("--restore-if-empty is still waiting for the backup: it is large, or its storage does not answer")
		case <-ctx.Done():
		}
	}
	select {
	case err := <-done:
		return err
	case <-time.After(stopTimeout):
		return ctx.Err()
	}
}

// relay reads an export on another goroutine, which closes it when its context ends, even if the
// consumer hangs. An open export keeps compaction from freeing space, and the log from closing.
// Records may be called only once.
type relay struct {
	state   mvcc.State
	records chan eventlog.Record
	cancel  context.CancelFunc
	err     error // set before records is closed
}

func newRelay(ctx context.Context, src snapshot.Source) *relay {
	ctx, cancel := context.WithCancel(ctx)
	r := &relay{state: src.State(), records: make(chan eventlog.Record, 4), cancel: cancel}
	go func() {
		defer close(r.records)
		err := src.Records(ctx, func(borrowed *eventlog.Record) error {
			record := *borrowed
			record.Key, record.Value = bytes.Clone(record.Key), bytes.Clone(record.Value)
			select {
			case r.records <- record:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		r.err = errors.Join(err, src.Close())
	}()
	return r
}

func (r *relay) State() mvcc.State { return r.state }

func (r *relay) Records(_ context.Context, fn func(*eventlog.Record) error) error {
	for record := range r.records {
		if err := fn(&record); err != nil {
			return err
		}
	}
	return r.err
}

func (r *relay) Close() error {
	r.cancel()
	for open := true; open; {
		_, open = <-r.records
	}
	return nil
}
