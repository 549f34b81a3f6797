package mysql

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

// DefaultTimeout is the default of Options.Timeout.
const DefaultTimeout = 5 * time.Second

// Options are the options of Open.
type Options struct {
	// URL is a mysql:// URL: see docs/mysql.md.
	URL string

	// Timeout is how long a call may wait for the database, including retries:
	// DefaultTimeout if 0.
	Timeout time.Duration

	// Logger is logrus's standard logger if nil.
	Logger *logrus.Entry
}

// Log is the log in a MySQL or MariaDB database, which instances share.
type Log struct {
	*sharedlog.Life
	*sharedlog.Status
	opt       Options
	set       *settings
	connector *connector
	pool      *sql.DB
	beside    *sql.DB // for calls that use a connection for a long time; keeps no idle ones
	logger    *logrus.Entry
	timeout   time.Duration

	maxPacket int // how many bytes the server accepts in a statement; set by Open

	// readers holds a token for each connection that a long read uses. The other
	// connections are for Append and Head.
	readers chan struct{}
	values  *sharedlog.Values

	// scanning has a token for each Scan under way.
	scanning chan struct{}

	// onAppend, if set, wraps the statement of Append, for tests.
	onAppend func(send func() error) error

	instance string      // distinguishes this Log from others
	others   atomic.Bool // there are other instances

	heads    sharedlog.Calls[headRow]
	renewals sharedlog.Calls[sharedlog.Renewals]
	size     sharedlog.Size

	before *sharedlog.Past // what the Log before this one has seen, or nil; see Reopen

	mu      sync.Mutex
	known   sharedlog.Past    // mu
	guard   int64             // mu; see doc.go
	doubt   bool              // mu; an Append returned but may still be under way
	counted eventlog.Position // mu; size.Appended has the bytes of all batches up to here
}

var _ eventlog.Log = (*Log)(nil)

// Open connects to the database and creates it if it does not exist. It also makes or
// migrates the tables. The errors are ErrURL, ErrNewer, ErrNotDurable, ErrUnsuited,
// ErrUnavailable, or the database's.
func Open(ctx context.Context, opt Options) (*Log, error) {
	if opt.Logger == nil {
		opt.Logger = logrus.NewEntry(logrus.StandardLogger())
	}
	set, err := parseURL(opt.URL)
	if err != nil {
		return nil, err
	}
	l := newLog(set, opt)
	err = l.try(ctx, l.checkServer)
	if err == nil {
		err = l.try(ctx, l.migrate)
	}
	if err != nil {
		l.closePools()
		return nil, fmt.Errorf("open %s: %w", set, err)
	}
	return l, nil
}

func newLog(set *settings, opt Options) *Log {
	logger := opt.Logger.WithField("database", set.database)
	c := &connector{set: set, logger: logger, create: true, failed: make(map[string]time.Time)}
	timeout := opt.Timeout
	if timeout == 0 {
		timeout = DefaultTimeout
	}
	l := &Log{
		Life:      sharedlog.NewLife(logger),
		Status:    sharedlog.NewStatus(),
		opt:       opt,
		set:       set,
		connector: c,
		pool:      c.open(set.conns, set.conns),
		beside:    c.open(0, -1),
		logger:    logger,
		timeout:   timeout,
		readers:   make(chan struct{}, set.conns-reservedConns),
		scanning:  make(chan struct{}, maxScans),
		instance:  rand.Text(),
	}
	l.values = &sharedlog.Values{Life: l.Life, Readers: l.readers, Fetch: l.fetch}
	return l
}

const (
	// durable says whether a commit is durable when it ends: the server has synced its
	// log and, if it has one, its binary log. After a crash the binary log decides what
	// was committed.
	durable = "(@@GLOBAL.innodb_flush_log_at_trx_commit IN (1, 3) AND (@@GLOBAL.log_bin = 0 OR @@GLOBAL.sync_binlog = 1))"

	// selectServer returns the settings that a log needs, as text.
	selectServer = "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('wsrep_on', 'wsrep_provider_options', 'max_allowed_packet', 'innodb_doublewrite', 'innodb_flush_method')"

	// minPacket is large enough for an escaped request of the default size.
	minPacket = 4 << 20

	// maxStatement is more than any server allows.
	maxStatement = 1 << 30
)

// splitBrain matches options that let a node of a Galera Cluster go on without a
// majority.
var splitBrain = regexp.MustCompile(`pc\.ignore_(quorum|sb) = (true|yes|on|1)\b`)

// checkServer refuses a database that may lose acknowledged commits.
func (l *Log) checkServer(ctx context.Context, c *sql.Conn) error {
	var name, value, risks string
	rows, err := c.QueryContext(ctx, selectServer)
	err = each(rows, err, []any{&name, &value}, func() error {
		switch name {
		case "wsrep_on":
			if isOn(value) {
				l.pool.SetConnMaxLifetime(nodeTime)
			}
		case "wsrep_provider_options":
			if option := splitBrain.FindString(value); option != "" {
				return fmt.Errorf("%w: the Galera Cluster has %s, so both parts of a split cluster would accept writes: SET GLOBAL wsrep_provider_options = '%s=false'",
					ErrUnsuited, option, strings.Fields(option)[0])
			}
		case "max_allowed_packet":
			_, err := fmt.Sscan(value, &l.maxPacket)
			return err
		case "innodb_doublewrite":
			if value == "OFF" || value == "0" {
				risks = "innodb_doublewrite=OFF"
			}
		case "innodb_flush_method":
			if value == "nosync" {
				risks = "innodb_flush_method=nosync"
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if l.maxPacket < minPacket {
		return fmt.Errorf("%w: max_allowed_packet=%d is too small: SET GLOBAL max_allowed_packet = %d, or more", ErrUnsuited, l.maxPacket, 4*minPacket)
	}
	if risks != "" {
		l.logger.Warnf("the database runs with %s: a power cut may lose acknowledged writes or damage the data", risks)
	}
	var safe bool
	if err := c.QueryRowContext(ctx, "SELECT "+durable).Scan(&safe); err != nil || safe {
		return err
	}
	return notDurable()
}

// notDurable is the error of a database that may lose acknowledged commits.
func notDurable() error {
	return fmt.Errorf("%w: a power cut would lose acknowledged writes: SET GLOBAL innodb_flush_log_at_trx_commit = 1, sync_binlog = 1", ErrNotDurable)
}

// try runs fn with a connection until it succeeds, fails for good, or the timeout is
// over. fn may run more than once.
func (l *Log) try(ctx context.Context, fn func(context.Context, *sql.Conn) error) error {
	return l.tryFor(ctx, l.timeout, func(ctx context.Context) error {
		return l.with(ctx, func(c *sql.Conn) error { return fn(ctx, c) })
	})
}

func (l *Log) tryFor(ctx context.Context, timeout time.Duration, fn func(context.Context) error) error {
	err := sharedlog.Try(ctx, timeout, l.Check, fn, func(err error) bool {
		if !isTransient(err) && !l.mayBeRenewed(err) {
			return false
		}
		if isOutdated(err) {
			l.reset()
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
func unavailable(err error) error { return fmt.Errorf("%w: %s", ErrUnavailable, err.Error()) }

// mayBeRenewed reports whether the server has refused a password or certificate, although
// it accepted this log before. The next try reads the new password, which may reach its
// file shortly after it reaches the server.
func (l *Log) mayBeRenewed(err error) bool {
	return isCode(err, codeAccessDenied) && l.past().Epoch != 0
}

// reset closes the idle connections of the pool.
func (l *Log) reset() {
	l.pool.SetMaxIdleConns(-1)
	l.pool.SetMaxIdleConns(l.set.conns)
}

// with runs fn with a connection of the pool.
func (l *Log) with(ctx context.Context, fn func(*sql.Conn) error) error {
	return l.withOf(ctx, l.pool, fn)
}

func (l *Log) withOf(ctx context.Context, pool *sql.DB, fn func(*sql.Conn) error) error {
	c, err := pool.Conn(ctx)
	if err != nil {
		if closed := l.Check(); closed != nil {
			return closed
		}
		return err
	}
	defer c.Close()
	return fn(c)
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
	l.closePools()
	return nil
}

func (l *Log) closePools() {
	_ = l.pool.Close() // errors of closing connections do not matter
	_ = l.beside.Close()
}
