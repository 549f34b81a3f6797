package sqllog

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/archive"
)

// HistorySQL has the statements that change the history. HistoryReader reads it.
type HistorySQL struct {
	Exists string // -> 1 if there is the table, else 0
	Create string
	Clear  string // deletes the blobs of other data
	List   string // -> name, size
	Delete string // name
}

// historyTimeout is the least time for a step of the history, which may send many megabytes.
const historyTimeout = 10 * time.Second

// EditHistory implements driver.SharedLog.
func (l *Log) EditHistory() archive.Editor { return historyEditor{l} }

// historyEditor makes each call a step.
type historyEditor struct{ log *Log }

var errNoHistory = errors.New("the history has no table")

// edit runs fn in a step. An error of fn itself is an archive.ErrRefused, or errNoHistory.
func (e historyEditor) edit(ctx context.Context, fn func(context.Context, Conn) error) error {
	l, refused := e.log, false
	err := l.step(ctx, max(l.Timeout, historyTimeout), func(ctx context.Context, c Conn) error {
		err := fn(ctx, c)
		refused = refused || err != nil
		return err
	})
	if err == nil || !refused {
		return err
	}
	var tables int
	if l.Errors.Class(err).NoTables && l.QueryRow(ctx, l.History.Exists).Scan(&tables) == nil && tables == 0 {
		return errNoHistory
	}
	return advice.Tag(err, archive.ErrRefused)
}

func (e historyEditor) List(ctx context.Context) (sizes map[string]int64, err error) {
	err = e.edit(ctx, func(ctx context.Context, c Conn) error {
		var name string
		var size int64
		sizes = make(map[string]int64)
		return c.Each(ctx, e.log.History.List, nil, []any{&name, &size}, func() error {
			sizes[name] = size
			return nil
		})
	})
	if errors.Is(err, errNoHistory) {
		return sizes, nil
	}
	return sizes, err
}

func (e historyEditor) Put(ctx context.Context, name string, data []byte) error {
	l := e.log
	put := func(ctx context.Context, c Conn) error {
		if err := c.Exec(ctx, l.History.Clear); err != nil {
			return err
		}
		return c.InsertBlob(ctx, name, data)
	}
	if err := e.edit(ctx, put); !errors.Is(err, errNoHistory) {
		return err
	}
	if err := l.try(ctx, func(ctx context.Context, c Conn) error { return c.Exec(ctx, l.History.Create) }); err != nil {
		return advice.Tag(cannotCreate("history", err), archive.ErrRefused)
	}
	return e.edit(ctx, put)
}

// Delete also removes the blobs of other data, which List omits.
func (e historyEditor) Delete(ctx context.Context, names ...string) error {
	const namesPerStep = 50 // each takes a round trip
	for {
		part := names[:min(len(names), namesPerStep)]
		err := e.edit(ctx, func(ctx context.Context, c Conn) error {
			err := c.Exec(ctx, e.log.History.Clear)
			for i := 0; i < len(part) && err == nil; i++ {
				err = c.Exec(ctx, e.log.History.Delete, part[i])
			}
			return err
		})
		if errors.Is(err, errNoHistory) {
			return nil
		}
		if names = names[len(part):]; err != nil || len(names) == 0 {
			return err
		}
	}
}

// HistoryWriter changes a history without a server's log. Changes are rare, so each opens a connection. Those that follow each other
// closely are steps of one sequence: after a failover has taken one back, the next fails.
type HistoryWriter struct {
	// Open returns a log that is not loaded.
	Open func(context.Context) (*Log, error)

	mu    sync.Mutex
	steps *steps    // mu
	used  time.Time // mu
}

// Quiet returns the logger for a log that serves a single call, whose warnings a server has logged already.
func Quiet() *logrus.Entry {
	logger := logrus.New()
	logger.SetOutput(io.Discard)
	return logrus.NewEntry(logger)
}

// writerPause ends the sequence of a HistoryWriter, long before its counter is pruned.
const writerPause = 10 * time.Minute

// Put implements archive.Editor.
func (w *HistoryWriter) Put(ctx context.Context, name string, data []byte) error {
	return w.edit(ctx, func(e archive.Editor) error { return e.Put(ctx, name, data) })
}

// Delete implements archive.Editor.
func (w *HistoryWriter) Delete(ctx context.Context, names ...string) error {
	return w.edit(ctx, func(e archive.Editor) error { return e.Delete(ctx, names...) })
}

func (w *HistoryWriter) edit(ctx context.Context, fn func(archive.Editor) error) error {
	l, err := w.Open(ctx)
	if err != nil {
		return err
	}
	w.mu.Lock()
	if time.Since(w.used) > writerPause {
		w.steps = l.steps
	}
	l.steps, w.used = w.steps, time.Now()
	w.mu.Unlock()
	err = fn(l.EditHistory())
	if errors.Is(err, eventlog.ErrTakenBack) { // the caller starts again
		w.mu.Lock()
		w.used = time.Time{}
		w.mu.Unlock()
	}
	return errors.Join(err, l.Close())
}
