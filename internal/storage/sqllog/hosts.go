package sqllog

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

// HostReader implements hostselect.Reader.
type HostReader struct {
	Querier
	Errors
	CountersSQL, LineageSQL, InstancesSQL string // as in SQL
}

// Head implements hostselect.Reader.
func (h HostReader) Head(ctx context.Context) (logstate.Counters, error) {
	head, err := scanCounters(h.QueryRow(ctx, h.CountersSQL))
	if errors.Is(err, sql.ErrNoRows) || err != nil && h.Class(err).NoTables {
		return head, nil
	}
	return head, err
}

// BatchAt implements hostselect.Reader.
func (h HostReader) BatchAt(ctx context.Context, position int64) (id []byte, err error) {
	err = h.QueryRow(ctx, h.LineageSQL, position).Scan(new(int64), &id)
	return id, err
}

// Instances implements hostselect.Reader.
func (h HostReader) Instances(ctx context.Context, term time.Duration) (n int, err error) {
	err = h.QueryRow(ctx, h.InstancesSQL, term.Seconds()).Scan(&n)
	return n, err
}

// Known implements hostselect.Log.
func (l *Log) Known() (seen logstate.Past, guard int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.seen.Epoch == 0 {
		return *cmp.Or(l.previous, &logstate.Past{}), 0
	}
	return l.seen, l.guard
}

// Switched implements hostselect.Log.
func (l *Log) Switched() {
	l.Pool.Reset()
	if l.Seen().Epoch != 0 {
		l.Background(l.markHost)
	}
}

// markHost raises the guard after a switch. The old host is then behind even if nothing is
// appended, so no instance returns to it.
func (l *Log) markHost(ctx context.Context) {
	err := l.try(ctx, func(ctx context.Context, c Conn) error {
		_, err := c.RaiseGuard(ctx)
		return err
	})
	if err == nil { // else the next append marks the host
		_, _ = l.queryHead(ctx) // adopts the guard; Append does if this fails
	}
}

// Background runs fn in a goroutine, which Close cancels and waits for. After Close it returns false.
func (l *Log) Background(fn func(context.Context)) bool {
	run := func() {
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		running.Go(func() {
			defer cancel()
			fn(ctx)
		})
		select {
		case <-l.Done():
		case <-ctx.Done():
		}
	}
	return l.Spawn(func() { jobs.Do(jobs.HostChoice, run) })
}

// confirmLoss returns nil if no host has the data that one connection lacks.
func (l *Log) confirmLoss(cause error) error {
	if !l.Hosts.HasChoice() {
		return nil
	}
	chosen, err := l.Hosts.Compare(context.Background())
	if err == nil && !chosen.Complete {
		return nil
	}
	l.Pool.Reset()
	return l.Unavailable(cmp.Or(err, cause))
}
