package postgres

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// Options are the options of Open.
type Options struct {
	// URL is a postgres:// URL. It takes the parameters of libpq, those of pgx's pool
	// (pool_max_conns), default_query_exec_mode, and schema.
	URL string

	// Timeout is how long a call may wait for the database, including retries:
	// DefaultTimeout if 0. Only then do writes get more time while commits are slow.
	Timeout time.Duration

	// Logger is logrus's standard logger if nil.
	Logger *logrus.Entry

	// Actions can forbid, and records, the ending of dead sessions. If it is nil, that is allowed.
	Actions *jobs.Actions
}

// Log is the log in a schema of a PostgreSQL database, which instances share. It implements
// driver.Log and lease.Notes.
type Log struct {
	*sqllog.Life
	*sqllog.Status
	operations

	core   *sqllog.Log
	opt    Options
	pool   *warmPool
	set    *settings
	logger *logrus.Entry

	statements sync.Map // see qualify

	notifies  bool // the database has NOTIFY; set by Open
	listening atomic.Bool
	notifier  notifier

	flushes       bool        // it knows provisional batches; set by Open
	besideUnaware atomic.Bool // another instance does not
	denied        atomic.Bool // the role has lost the right to flush

	dropped atomic.Pointer[time.Time] // when a connection was last lost; nil once no commit from before waits: see stall.go
}

type operations = sqllog.Operations

var _ eventlog.Log = (*Log)(nil)

// Open connects to the database, and makes or migrates the schema. The errors are ErrURL,
// ErrNewer, ErrNotDurable, ErrUnavailable, or the database's.
func Open(ctx context.Context, opt Options) (*Log, error) { return open(ctx, opt, nil) }

func open(ctx context.Context, opt Options, previous *Log) (*Log, error) {
	l, err := connect(ctx, opt, previous)
	if err != nil {
		return nil, err
	}
	if previous == nil {
		err = l.checkSearchPath(ctx)
	}
	if err == nil {
		err = l.try(ctx, func(ctx context.Context, c *pgx.Conn) error {
			return commit(c, func() error { return l.migrate(ctx, c) })
		})
	}
	if err == nil {
		err = l.try(ctx, l.checkFlushes)
	}
	if err != nil {
		_ = l.Close() // it was open
		return nil, fmt.Errorf("open %s: %w", l.set, err)
	}
	l.set.opened.Store(true)
	return l, nil
}

// connect opens the log without checking the schema.
func connect(ctx context.Context, opt Options, previous *Log) (*Log, error) {
	set, err := parseURL(opt.URL)
	if err != nil {
		return nil, err
	}
	l := newLog(set, opt)
	set.logger = l.logger
	if previous != nil {
		l.core.Resume(previous.core)
	}
	// A slow name server or a silent host may use more than a call's timeout. Errors recur below.
	_ = set.beforeConnect(ctx, set.pool.ConnConfig.Copy())
	conns, err := pgxpool.NewWithConfig(ctx, set.pool)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrURL, err)
	}
	l.pool = &warmPool{Pool: conns, set: set, flushes: map[*flush]bool{}}
	if err := l.try(ctx, l.checkServer); err != nil {
		_ = l.Close() // it was open
		return nil, fmt.Errorf("open %s: %w", set, err)
	}
	return l, nil
}

// newLog returns a log without a pool.
func newLog(set *settings, opt Options) *Log {
	logger := cmp.Or(opt.Logger, logrus.NewEntry(logrus.StandardLogger()))
	logger = logger.WithFields(logrus.Fields{"database": set.pool.ConnConfig.Database, "schema": set.schema})
	l := &Log{opt: opt, set: set, logger: logger}
	l.dropped.Store(new(time.Now()))
	conns := int(set.pool.MaxConns)
	l.core = sqllog.New(sqllog.Config{
		Pool: pool{l}, Hosts: &set.selector, Monitor: &set.monitor, Errors: classifier{}, Commits: commits{l},
		SQL: sqllog.SQL{
			Counters: selectCounters, Lineage: selectLineage, Load: selectLoad, Scan: selectScan, Missing: selectMissing, Batches: selectBatches,
			Size: selectSize, LockHead: lockHead, NewEpoch: updateEpoch, Release: releaseLessor, Leave: leaveReader,
			Name: selectName, Rows: selectRows, Newest: selectNewest, Instances: selectInstances, Expired: selectExpired,
			ClusterID: selectClusterID, InitClusterID: initClusterID, TimeLeft: selectTimeLeft, Behind: selectBehind, DeleteFuture: deleteFuture,
			Unsafe: selectUnlogged(set.schema), Unindexed: selectUnindexed(set.schema),
			Hidden: selectHidden(set.schema), Complete: selectComplete, LessorTaken: selectTaken, HadLessor: selectHadLessor,
			Replica: "SELECT pg_is_in_recovery()", Compaction: selectCompaction, Reported: selectReported,
			TablesID:  "SELECT coalesce(to_regclass('keelson.head')::oid::bigint, 0)",
			NewLessor: inSchema("INSERT INTO keelson.lessor VALUES (1, '', now())", set.schema),
		},
		Steps: stepSQL, Statuses: rosterSQL, History: historySQL,
		Logger: logger, Actions: opt.Actions,
		Database: set.String(), Timeout: opt.Timeout, Conns: conns - maxFlushes(conns) + 1, DeleteRows: 1000,
		ScanStarts:     1, // each takes two pooled connections, so several could deadlock
		ErrUnavailable: ErrUnavailable, ErrLost: ErrLost, ErrNotDurable: ErrNotDurable, ErrNotLessor: ErrNotLessor,
		ErrExists: ErrExists, ErrInUse: errInUse,
	})
	l.Life, l.Status, l.operations = l.core.Life, l.core.Status, l.core
	return l
}

func (l *Log) pipeline() sqllog.Pipeline { return l.core.Pipeline(l.pool.depth) }

// Reopen opens the log again after Close, whatever its failure was. If clients have seen
// more than the database now has, the Load of the new log makes them list again.
func (l *Log) Reopen(ctx context.Context) (*Log, error) {
	return open(ctx, l.opt, l)
}

// checkServer refuses a database that may lose acknowledged commits. CockroachDB has
// neither these settings nor NOTIFY.
func (l *Log) checkServer(ctx context.Context, c *pgx.Conn) error {
	if isCockroach(c) {
		return nil
	}
	l.notifies = true
	var durable bool
	if err := c.QueryRow(ctx, selectDurable).Scan(&durable); err != nil {
		return err
	}
	if !durable {
		return l.set.notDurable()
	}
	return nil
}

func isCockroach(c *pgx.Conn) bool { return c.PgConn().ParameterStatus("crdb_version") != "" }

// isDistributed reports whether the database replicates each commit before it shows it.
func isDistributed(c *pgx.Conn) bool {
	return isCockroach(c) || isYugabyte(c.PgConn().ParameterStatus("server_version"))
}

func isYugabyte(version string) bool { return strings.Contains(version, "-YB-") }
