package postgres

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

// DefaultTimeout is the default of Options.Timeout.
const DefaultTimeout = 5 * time.Second

// Options are the options of Open.
type Options struct {
	// URL is a postgres:// URL. It takes the parameters of libpq, those of pgx's pool
	// (pool_max_conns), default_query_exec_mode, and schema.
	URL string

	// Timeout is how long a call may wait for the database, including retries:
	// DefaultTimeout if 0.
	Timeout time.Duration

	// Logger is logrus's standard logger if nil.
	Logger *logrus.Entry
}

// Log is the log in a schema of a PostgreSQL database, which instances share.
type Log struct {
	*sharedlog.Life
	*sharedlog.Status
	opt     Options
	pool    *pgxpool.Pool
	set     *settings
	sql     *statements
	logger  *logrus.Entry
	timeout time.Duration

	// readers holds a token for each connection that a long read uses. The other
	// connections are for Append and Head.
	readers chan struct{}
	values  *sharedlog.Values

	// scanning has a token for each Scan under way; each has its own connection.
	// beginning has a token while a Scan begins.
	scanning, beginning chan struct{}

	// onAppend, if set, wraps the statement of Append, for tests.
	onAppend func(send func() error) error

	instance  string // distinguishes this Log's notifications from those of others
	notifies  bool   // the database has NOTIFY; set by Open
	listening atomic.Bool
	others    atomic.Bool            // there are other instances
	risky     atomic.Pointer[string] // the settings that were logged as risky
	announcer announcer

	heads    sharedlog.Calls[headRow]
	renewals sharedlog.Calls[sharedlog.Renewals]
	size     sharedlog.Size

	reportNow chan struct{} // buffered; asks keepReporting to report at once

	before *sharedlog.Past // what the Log before this one has seen, or nil; see Reopen

	mu    sync.Mutex
	known sharedlog.Past // mu
	guard int64          // mu; see doc.go
	doubt bool           // mu; an Append returned but may still be under way

	durable     eventlog.Position // mu; the log is known to be durable up to here; see commit.go
	moreDurable chan struct{}     // mu; closed when durable rises
}

var _ eventlog.Log = (*Log)(nil)

// Open connects to the database, and makes or migrates the schema. The errors are ErrURL,
// ErrNewer, ErrNotDurable, ErrUnavailable, or the database's.
func Open(ctx context.Context, opt Options) (*Log, error) {
	l, err := connect(ctx, opt)
	if err != nil {
		return nil, err
	}
	if err := l.tryCommit(ctx, l.migrate); err != nil {
		l.pool.Close()
		return nil, fmt.Errorf("open %s: %w", l.set, err)
	}
	return l, nil
}

// connect opens the log without checking the schema.
func connect(ctx context.Context, opt Options) (*Log, error) {
	if opt.Logger == nil {
		opt.Logger = logrus.NewEntry(logrus.StandardLogger())
	}
	if opt.Timeout == 0 {
		opt.Timeout = DefaultTimeout
	}
	set, err := parseURL(opt.URL)
	if err != nil {
		return nil, err
	}
	l := &Log{
		opt:     opt,
		set:     set,
		sql:     newStatements(set.schema),
		logger:  opt.Logger.WithFields(logrus.Fields{"database": set.pool.ConnConfig.Database, "schema": set.schema}),
		timeout: opt.Timeout,
		readers: make(chan struct{}, max(1, set.pool.MaxConns-reservedConns)),

		scanning:  make(chan struct{}, maxScans),
		beginning: make(chan struct{}, 1),
		reportNow: make(chan struct{}, 1),

		instance: rand.Text(),

		moreDurable: make(chan struct{}),
	}
	l.Life, l.Status = sharedlog.NewLife(l.logger), sharedlog.NewStatus()
	l.values = &sharedlog.Values{Life: l.Life, Readers: l.readers, Fetch: l.fetch}
	set.logger = l.logger
	noteSessions(set.pool)
	if l.pool, err = pgxpool.NewWithConfig(ctx, set.pool); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrURL, err)
	}
	if err := l.try(ctx, l.checkServer); err != nil {
		l.pool.Close()
		return nil, fmt.Errorf("open %s: %w", set, err)
	}
	return l, nil
}

// checkServer refuses a database that may lose acknowledged commits. CockroachDB has
// neither these settings nor NOTIFY.
func (l *Log) checkServer(ctx context.Context, c *pgx.Conn) error {
	if isCockroach(c) {
		return nil
	}
	l.notifies = true
	var durable bool
	var risks string
	if err := c.QueryRow(ctx, selectDurable).Scan(&durable, &risks); err != nil {
		return err
	}
	if !durable {
		return l.notDurable()
	}
	l.warnOf(risks)
	return nil
}

func isCockroach(c *pgx.Conn) bool { return c.PgConn().ParameterStatus("crdb_version") != "" }

// try runs fn with a connection until it succeeds, fails for good, or the timeout is
// over. fn may run more than once.
func (l *Log) try(ctx context.Context, fn func(context.Context, *pgx.Conn) error) error {
	return l.tryFor(ctx, l.timeout, func(ctx context.Context) error {
		return l.with(ctx, func(c *pgx.Conn) error { return fn(ctx, c) })
	})
}

func (l *Log) tryFor(ctx context.Context, timeout time.Duration, fn func(context.Context) error) error {
	err := sharedlog.Try(ctx, timeout, l.Check, fn, func(err error) bool {
		if !isTransient(err) && !l.mayBeRenewed(err) {
			return false
		}
		if isOutdated(err) {
			l.pool.Reset()
		}
		return true
	})
	if late := new(sharedlog.LateError); errors.As(err, &late) {
		return unavailable(late.Cause)
	}
	return classify(err)
}

// unavailable returns an ErrUnavailable with the text of err. It does not wrap err, which
// may be a deadline that the caller did not set.
func unavailable(err error) error {
	if e := serverError(err); e != nil && (e.Code == codeStatementName || e.Code == codeStatementExists) {
		return fmt.Errorf("%w: %s; if there is a connection pooler, add default_query_exec_mode=exec to the URL", ErrUnavailable, err.Error())
	}
	return fmt.Errorf("%w: %s", ErrUnavailable, err.Error())
}

// with runs fn with a connection of the pool.
func (l *Log) with(ctx context.Context, fn func(*pgx.Conn) error) error {
	c, err := l.pool.Acquire(ctx)
	if err != nil {
		if closed := l.Check(); closed != nil {
			return closed
		}
		return err
	}
	defer c.Release()
	return fn(c.Conn())
}

// reader takes a token for a long read. <-l.readers returns it.
func (l *Log) reader(ctx context.Context) error {
	if err := errors.Join(l.Check(), ctx.Err()); err != nil {
		return err
	}
	select {
	case l.readers <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// learn notes a place of the log. given says that its records were returned to a caller.
func (l *Log) learn(p sharedlog.Place, given bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.known.Learn(p, given)
}

// past returns what the log has seen of the database so far.
func (l *Log) past() sharedlog.Past {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.known
}

// Close implements eventlog.Log. It waits for calls that are under way.
func (l *Log) Close() error {
	if err := l.End(); err != nil {
		return err
	}
	l.pool.Close()
	return nil
}
