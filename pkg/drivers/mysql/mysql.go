package mysql

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// Options are the options of Open.
type Options struct {
	// URL is a mysql:// URL: see docs/mysql.md.
	URL string

	// Timeout is how long a call may wait for the database, including retries:
	// DefaultTimeout if 0. Only then do writes get more time while commits are slow.
	Timeout time.Duration

	// Logger is logrus's standard logger if nil.
	Logger *logrus.Entry

	// Actions can forbid, and records, the ending of dead sessions. If it is nil, that is allowed.
	Actions *jobs.Actions
}

// Log is the log in a MySQL or MariaDB database, which instances share. It implements
// driver.Log and lease.Notes.
type Log struct {
	*sqllog.Life
	*sqllog.Status
	operations

	core      *sqllog.Log
	opt       Options
	set       *settings
	connector *connector
	pool      *sql.DB
	unpooled  *sql.DB // for calls that use a connection for a long time; keeps no idle ones
	logger    *logrus.Entry

	holding atomic.Bool // a transaction of this instance has the head's lock

	imports bool // the log was opened for an import
	marked  bool // that import must remove the mark; see unfinished.go

	maxPacket int // if not 0, replaces the server's max_allowed_packet; for tests
}

type operations = sqllog.Operations

var _ eventlog.Log = (*Log)(nil)

// Open connects to the database and creates it if it does not exist. It also makes or
// migrates the tables. The errors are ErrURL, ErrNewer, ErrNotDurable, ErrUnsuited,
// ErrUnavailable, or the database's.
func Open(ctx context.Context, opt Options) (*Log, error) { return open(ctx, opt, nil, false) }

func open(ctx context.Context, opt Options, previous *Log, imports bool) (*Log, error) {
	set, err := parseURL(opt.URL)
	if err != nil {
		return nil, err
	}
	l := newLog(set, opt)
	l.imports = imports
	if previous != nil {
		l.core.Resume(previous.core)
	}
	// A slow name server or a silent host may use up a call's timeout. Errors recur below.
	_, _ = l.connector.selectHost(ctx)
	err = l.try(ctx, l.checkServer)
	if err == nil {
		err = l.migrate(ctx)
	}
	if err == nil {
		err = l.claimTables(ctx, previous != nil)
	}
	if err != nil {
		_ = l.Close() // it was open
		return nil, fmt.Errorf("open %s: %w", set, err)
	}
	return l, nil
}

func newLog(set *settings, opt Options) *Log {
	logger := cmp.Or(opt.Logger, logrus.NewEntry(logrus.StandardLogger())).WithField("database", set.database)
	c := newConnector(set, logger, false)
	c.create = true
	l := &Log{opt: opt, set: set, connector: c, pool: c.open(set.conns, set.conns), unpooled: c.open(0, -1), logger: logger}
	l.core = sqllog.New(sqllog.Config{
		Pool: pool{l}, Hosts: &c.selector, Monitor: &c.monitor, Errors: classifier{}, Commits: commits{l},
		SQL: sqllog.SQL{
			Counters: selectCounters, Lineage: selectLineage, Load: selectLoad, Scan: selectScan, Missing: selectMissing, Batches: selectBatches,
			Size: selectSize, LockHead: lockHead, NewEpoch: updateEpoch, Release: releaseLessor, Leave: leaveReader, Prune: pruneReaders,
			Name: selectName, Rows: selectRows, Newest: selectNewest, Instances: selectInstances, Expired: selectExpired,
			ClusterID: selectClusterID, InitClusterID: initClusterID, TimeLeft: selectTimeLeft, Behind: selectBehind, DeleteFuture: deleteFuture,
			Unsafe: selectNotInnoDB, Unindexed: selectUnindexed, LessorTaken: selectTaken, HadLessor: selectHadLessor, Importing: selectMark,
			Replica: "SELECT NOT " + writable, Compaction: selectCompaction, Reported: selectReported,
			NewLessor: "INSERT INTO `" + set.database + "`.keelson_lessor VALUES (1, '', UTC_TIMESTAMP(6), 0)",
			CatchUp:   updateGuard, // a write waits until the server has caught up
		},
		Steps: stepSQL, Statuses: rosterSQL, History: historySQL,
		Logger: logger, Actions: opt.Actions,
		Database: set.String(), Timeout: opt.Timeout, Conns: set.conns, ScanStarts: sqllog.MaxScans, DeleteRows: 500,
		ErrUnavailable: ErrUnavailable, ErrLost: ErrLost, ErrNotDurable: ErrNotDurable, ErrNotLessor: ErrNotLessor,
		ErrExists: datalog.ErrExists, ErrInUse: datalog.ErrInUse,
	})
	l.Life, l.Status, l.operations = l.core.Life, l.core.Status, l.core
	return l
}

// Reopen opens the log again after Close, whatever its failure was. If clients have seen
// more than the database now has, the Load of the new log makes them list again.
func (l *Log) Reopen(ctx context.Context) (*Log, error) {
	return open(ctx, l.opt, l, false)
}
