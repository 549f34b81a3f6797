package mysql

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/sqllog"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

// DefaultTimeout is the default of Options.Timeout.
const DefaultTimeout = sqllog.DefaultTimeout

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

// Log is the log in a MySQL or MariaDB database, which instances share. It implements
// driver.Log and lease.Notes.
type Log struct {
	*sharedlog.Life
	*sharedlog.Status
	operations

	core      *sqllog.Log
	opt       Options
	set       *settings
	connector *connector
	pool      *sql.DB
	beside    *sql.DB // for calls that use a connection for a long time; keeps no idle ones
	logger    *logrus.Entry

	maxPacket int // how many bytes the server accepts in a statement; set by Open
}

type operations = sqllog.Operations

var _ eventlog.Log = (*Log)(nil)

// Open connects to the database and creates it if it does not exist. It also makes or
// migrates the tables. The errors are ErrURL, ErrNewer, ErrNotDurable, ErrUnsuited,
// ErrUnavailable, or the database's.
func Open(ctx context.Context, opt Options) (*Log, error) {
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
		pool{l}.Close()
		return nil, fmt.Errorf("open %s: %w", set, err)
	}
	return l, nil
}

func newLog(set *settings, opt Options) *Log {
	logger := cmp.Or(opt.Logger, logrus.NewEntry(logrus.StandardLogger())).WithField("database", set.database)
	c := &connector{set: set, logger: logger, create: true, failed: make(map[string]time.Time)}
	l := &Log{opt: opt, set: set, connector: c, pool: c.open(set.conns, set.conns), beside: c.open(0, -1), logger: logger}
	l.core = sqllog.New(sqllog.Config{
		Pool: pool{l}, Errors: classifier{}, Commits: commits{l},
		SQL: sqllog.SQL{
			Counters: selectState, Lineage: selectPast, Load: selectLoad, Scan: selectScan, Missing: selectMissing, Batches: selectBatches,
			Size: selectSize, LockHead: lockHead, NewEpoch: updateLost, Release: releaseLessor, Leave: deleteReader, Prune: forgetReaders,
			CatchUp: updateGuard, // a write waits until the server has caught up
		},
		Database: set.String(), Logger: logger, Timeout: opt.Timeout, Conns: set.conns, ScanStarts: sqllog.MaxScans, DeleteRows: 500,
		ErrUnavailable: ErrUnavailable, ErrLost: ErrLost, ErrNotDurable: ErrNotDurable,
	})
	l.Life, l.Status, l.operations = l.core.Life, l.core.Status, l.core
	return l
}

// Reopen opens the log again after Close, whatever its failure was. If clients have seen
// more than the database now has, the Load of the new log makes them list again.
func (l *Log) Reopen(ctx context.Context) (*Log, error) {
	next, err := Open(ctx, l.opt)
	if err == nil {
		next.core.Resume(l.core)
	}
	return next, err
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
	err := conn{c, l}.Each(ctx, selectServer, nil, []any{&name, &value}, func() error {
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
