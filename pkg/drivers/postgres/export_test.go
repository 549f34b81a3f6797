package postgres

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

// SettingSource returns where a pooled session has a setting from.
func (l *Log) SettingSource(ctx context.Context, name string) (source string, err error) {
	err = l.pool.QueryRow(ctx, "SELECT source FROM pg_settings WHERE name = $1", name).Scan(&source)
	return source, err
}

// Optional runs statements and ignores their error, as the optional steps of a start do.
func (l *Log) Optional(ctx context.Context, statements ...string) error {
	return l.with(ctx, func(c *pgx.Conn) error {
		for _, sql := range statements {
			_, _ = c.Exec(ctx, sql)
		}
		return nil
	})
}

// ErrLeftOpen blames a pooler.
var ErrLeftOpen = errLeftOpen

func (l *Log) FailAppend(persisted bool) { l.core.FailAppend(persisted) }

func (l *Log) DelayAppend(b *eventlog.Batch) (func() (bool, error), error) {
	return l.core.DelayAppend(b)
}

// Report tells the other instances how far this one has read.
func (l *Log) Report() error { return l.core.Report(context.Background(), false) }

// ReaderTerm is how long other instances wait for a silent one.
const ReaderTerm = logstate.ReaderTerm

// Claim makes this instance the lessor.
func (l *Log) Claim() (bool, error) { return l.core.Claim(context.Background(), true) }

// KeepClaim lets this instance, which is the lessor, keep that role.
func (l *Log) KeepClaim() (bool, error) { return l.core.Claim(context.Background(), false) }

// Behind returns how far all other instances have read.
func (l *Log) Behind(patient bool) (int64, error) {
	return l.core.Behind(context.Background(), patient)
}

// Mute sets whether batches are appended without notifications.
func (l *Log) Mute(on bool) {
	l.notifier.mu.Lock()
	defer l.notifier.mu.Unlock()
	l.notifier.quiet = time.Time{}
	if on {
		l.notifier.quiet = time.Now().Add(time.Hour)
	}
}

// Listen is Follow without polls.
func (l *Log) Listen(ctx context.Context) { l.listen(ctx, func(eventlog.Position) {}) }

// Announcing reports whether an announcement is due or in flight.
func (l *Log) Announcing() bool {
	l.notifier.mu.Lock()
	defer l.notifier.mu.Unlock()
	return l.notifier.running
}

// Durable returns the position up to which this instance knows the log to be durable.
func (l *Log) Durable() eventlog.Position { return l.core.Durable().Position }

// EndDeadSessions looks for dead sessions now.
func (l *Log) EndDeadSessions(ctx context.Context) ([]int64, error) {
	return pool{l}.EndDeadSessions(ctx)
}

// Deallocate drops the prepared statements of all idle sessions, and reports whether there were any.
func (l *Log) Deallocate(ctx context.Context) (prepared bool, err error) {
	l.pool.mu.Lock()
	l.pool.giveUp()
	l.pool.mu.Unlock()
	for _, c := range l.pool.AcquireAllIdle(ctx) {
		results, failed := c.Conn().PgConn().Exec(ctx, "SELECT name FROM pg_prepared_statements; DEALLOCATE ALL").ReadAll()
		c.Release()
		prepared, err = prepared || failed == nil && len(results[0].Rows) > 0, errors.Join(err, failed)
	}
	return prepared, err
}

// Disconnect closes the connections of the pool.
func (l *Log) Disconnect() { l.pool.Reset() }

// Pipeline returns the way in which a server appends.
func (l *Log) Pipeline() sqllog.Pipeline { return l.pipeline() }

// PendingLock returns the advisory lock that the flush of a position holds.
func PendingLock(schema string, position int64) int64 { return pendingLock(schema) ^ position }

// Flushes returns how many flushes have a connection.
func (l *Log) Flushes() int {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return len(l.pool.flushes)
}

// DropStatement loses a connection during a statement.
func (l *Log) DropStatement(ctx context.Context) {
	_ = pool{l}.With(ctx, func(c sqllog.Conn) error { return c.Exec(ctx, "SELECT pg_terminate_backend(pg_backend_pid())") })
}

// Given returns the position of the last batch that the caller has got.
func (l *Log) Given() eventlog.Position { return l.core.Seen().Given.Position }

// OpenReadOnly opens the log of a schema in its present state. The errors are those of
// Inspect.
func OpenReadOnly(ctx context.Context, url string) (*sqllog.SnapshotLog, error) {
	in, err := Inspect(ctx, url, nil)
	if err != nil {
		return nil, err
	}
	if err := in.keepDurable(ctx); err != nil {
		return nil, errors.Join(err, in.Close())
	}
	return &sqllog.SnapshotLog{Reads: in}, nil
}

// ProveDurable is what an offline snapshot does before it reads.
func (in *Inspector) ProveDurable(ctx context.Context) error { return in.keepDurable(ctx) }
