package mysql

import (
	"context"
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// The sentinels of Open, besides those of package eventlog.
var (
	// ErrURL: the URL cannot be used. The message does not repeat it.
	ErrURL = errors.New("mysql: URL")

	// ErrNewer: the tables were made by a newer keelson. They were not touched.
	ErrNewer = eventlog.Sentinel("mysql: the tables were made by a newer keelson", eventlog.ErrNewer)

	// ErrNotDurable: the database does not make commits durable.
	ErrNotDurable = errors.New("mysql: commits are not durable")

	// ErrUnsuited: keelson cannot work with a setting of the database.
	ErrUnsuited = errors.New("mysql: unsuitable database")
)

// ErrNoData: the database has no keelson data.
var ErrNoData = errors.New("mysql: the database has no keelson data")

// ErrNotLessor: another instance expires leases, or none does.
var ErrNotLessor = errors.New("mysql: this instance does not expire leases")

// ErrUnavailable: the database did not answer in time. A later call may succeed.
var ErrUnavailable = fmt.Errorf("mysql: %w", driver.ErrUnavailable)

// ErrLost: the database has lost batches that it had acknowledged, as after a failover to
// a replica that was behind. Errors wrap it and eventlog.ErrFailed: this process has seen
// batches that do not exist any more.
var ErrLost = eventlog.Sentinel("mysql: the database has lost acknowledged batches", eventlog.ErrLost)

// errReadOnly is the error of a replica, or of a primary that became one.
var errReadOnly = errors.New("the database is read-only")

// errNotReady is the error of a node that is not connected to its Galera Cluster.
var errNotReady = errors.New("the node is not connected to a majority of its Galera Cluster")

// errOutsideGroup is the error of a writable server whose Group Replication is stopped.
var errOutsideGroup = errors.New("the server is not online in a majority of its Group Replication group, so its writes would not reach the group: " +
	"if it has left the group, run START GROUP_REPLICATION, or UNINSTALL PLUGIN group_replication to use it alone")

// Error numbers, which are the same in MySQL and MariaDB unless a comment names one of
// them.
const (
	codeAccessDenied   = 1045
	codeNoDatabase     = 1049
	codeTableDenied    = 1142
	codeNoneSelected   = 1046 // the session has no database
	codeTooManyOfUser  = 1203
	codeUserLimit      = 1226
	codeNoTable        = 1146
	codeNoColumn       = 1054
	codeNoIndex        = 1176
	codeOverflow       = 1690 // how compareHead says that the head is not at the base
	codeLockTimeout    = 1205
	codeDeadlock       = 1213
	codeChanged        = 1020 // the record has changed since the last read (MariaDB)
	codeReadOnly       = 1290
	codeReadOnlyTx     = 1792
	codeReadOnlyInnoDB = 1836
	codeReadOnlySchema = 3989 // MySQL
	codeTooMany        = 1040
	codeShutdown       = 1053
	codePacket         = 1153
	codeRebuilt        = 1412 // the table is newer than the transaction's snapshot
	codeStatementMode  = 1665 // binlog_format=STATEMENT
	codeTableCorrupt   = 1877
	codeFunctionInit   = 1123 // a plugin's function refuses to run
	codeHookFailed     = 3100 // Group Replication has refused a commit
	codeLeavingGroup   = 3799 // Group Replication is stopping, and starts no transaction
	codeNotReady       = 1047 // a node that is not connected to its Galera Cluster
)

// notDoneCodes prove that a statement, which was its own transaction, has no effect and
// never will. Other errors prove nothing: some are sent after the commit, as when the
// server stops.
var notDoneCodes = map[uint16]bool{
	codeOverflow: true, codeLockTimeout: true, codeDeadlock: true, codeChanged: true,
	codeReadOnly: true, codeReadOnlyTx: true, codeReadOnlyInnoDB: true, codeReadOnlySchema: true,
	codeTooMany: true, codePacket: true, codeStatementMode: true,
	1044: true, codeAccessDenied: true, codeNoDatabase: true, codeTableDenied: true, 1143: true, codeNoTable: true, codeNoColumn: true, // missing rights, or missing tables and columns
	1114: true,                                     // the table is full
	1406: true, 1644: true, 3819: true, 4025: true, // an administrator's column size, trigger or constraint
	8005: true, 9007: true, // TiDB: conflicts
}

// transientCodes are errors of temporary problems.
var transientCodes = map[uint16]bool{
	codeLockTimeout: true, codeDeadlock: true, codeChanged: true, codeReadOnly: true, codeReadOnlyTx: true, codeReadOnlyInnoDB: true, codeTooMany: true,
	codeNotReady: true, codeReadOnlySchema: true, codeLeavingGroup: true,
	1021: true, 1114: true, // no space
	codeShutdown: true, 1077: true, 1079: true, // the server stops
	1158: true, 1159: true, 1160: true, 1161: true, // the network
	1180:              true, // a commit that failed
	4031:              true, // the client was silent for wait_timeout
	codeTooManyOfUser: true, codeUserLimit: true,
	1317: true, 1927: true, 1969: true, 3024: true, // interrupted by an administrator or a limit
	codeRebuilt: true, 1615: true, // the table was rebuilt
	3032: true, codeHookFailed: true, 3168: true, // offline, or not in its group yet
	3101: true, 3796: true, 3797: true, 3798: true, // Group Replication: a conflict, or no majority
	8005: true, 9001: true, 9002: true, 9005: true, 9007: true, // TiDB
}

// loginCodes say that the server rejects the user.
var loginCodes = map[uint16]bool{
	codeAccessDenied: true,
	1862:             true, 1820: true, // the password has expired (MySQL, MariaDB)
	3118: true, 4151: true, // the account is locked (MySQL, MariaDB)
	3955: true, 4150: true, // it is blocked after too many wrong passwords (MySQL, MariaDB)
}

// damageCodes say that stored data cannot be read.
var damageCodes = map[uint16]bool{
	1034: true, 1035: true, 1194: true, 1195: true, 1712: true, 1817: true, codeTableCorrupt: true,
}

// unopenedTable returns the table that MariaDB cannot open, if e says so. The server calls it
// corrupt and advises dropping it, even if only the encryption key is missing.
func unopenedTable(e *mysql.MySQLError) (table string, ok bool) {
	if e == nil || e.Number != codeTableCorrupt {
		return "", false
	}
	table, _, ok = strings.Cut(strings.TrimPrefix(e.Message, "Table "), " is corrupted. Please drop")
	return table, ok
}

// classifier implements sqllog.Errors.
type classifier struct{}

func (classifier) Class(err error) sqllog.Class {
	e := serverError(err)
	_, unopened := unopenedTable(e)
	return sqllog.Class{
		Final: isFinal(err), Transient: isTransient(err), NotDone: notDone(err) || unopened, Outdated: isOutdated(err), Unauthorized: e != nil && loginCodes[e.Number],
		Damage:   e != nil && damageCodes[e.Number] && !unopened,
		Altered:  isCode(err, codeNoColumn) || isCode(err, codeNoIndex),
		NoTables: isCode(err, codeNoTable) || isCode(err, codeNoneSelected),
		Busy:     isCode(err, codeTooMany) || isCode(err, codeTooManyOfUser) || isCode(err, codeUserLimit) || isCode(err, codeShutdown),

		Throttled: e != nil && e.Number == codeUserLimit && (strings.Contains(e.Message, "'max_updates") || strings.Contains(e.Message, "'max_que")), // queries, or questions
	}
}

func (classifier) Wrap(err error) error { return classify(err) }

// serverError returns the server's own error in err, or nil. The numbers from 2000 to 2999 belong
// to client libraries: a proxy such as MySQL Router sends them if it cannot reach the server.
func serverError(err error) *mysql.MySQLError {
	e, ok := errors.AsType[*mysql.MySQLError](err)
	if !ok || e.Number/1000 == 2 {
		return nil
	}
	return e
}

// isCode reports whether err is the server's error with that number.
func isCode(err error, code uint16) bool {
	e := serverError(err)
	return e != nil && e.Number == code
}

// isTransient reports whether the same call may succeed soon: the connection was lost, or
// the server has a temporary problem.
func isTransient(err error) bool {
	if isFinal(err) || errors.Is(err, ErrUnavailable) || errors.Is(err, ErrURL) {
		return false
	}
	if e := serverError(err); e != nil {
		return transientCodes[e.Number]
	}
	return !errors.Is(err, context.Canceled)
}

// isFinal reports whether err is a sentinel for which a retry cannot help.
func isFinal(err error) bool {
	return sqllog.IsFinal(err, ErrNewer, ErrNotDurable, ErrUnsuited, ErrNotLessor, ErrNoData)
}

// notDone reports whether err proves that a statement has no effect and never will. The
// statement was its own transaction.
func notDone(err error) bool {
	if _, ok := errors.AsType[*uncommittedError](err); ok {
		return true
	}
	if e := serverError(err); e != nil {
		return notDoneCodes[e.Number]
	}
	return errors.Is(err, sqldriver.ErrBadConn) // it was not sent
}

// isOutdated reports whether the pool's other connections probably fail like the one that
// returned err: the server has become a replica, or it does not answer.
func isOutdated(err error) bool {
	if e := serverError(err); e != nil {
		return slices.Contains([]uint16{codeReadOnly, codeReadOnlyTx, codeReadOnlyInnoDB, codeReadOnlySchema, codeNotReady, codeLeavingGroup}, e.Number)
	}
	var timeout net.Error
	return errors.Is(err, errReadOnly) || errors.Is(err, errNotReady) || errors.Is(err, context.DeadlineExceeded) || errors.As(err, &timeout) && timeout.Timeout()
}

// classify adds the sentinel that says what a server's error means for the data, or adds
// what to do about it.
func classify(err error) error {
	if table, ok := unopenedTable(serverError(err)); ok {
		return fmt.Errorf("%w: the server cannot open the table %s (error %d): its encryption key is missing or wrong, or its file is damaged: "+
			"do not drop the table; the server's error log names the cause", ErrUnavailable, table, codeTableCorrupt)
	}
	switch e := serverError(err); {
	case e == nil || isFinal(err):
		return err
	case damageCodes[e.Number]:
		return fmt.Errorf("%w: %w", eventlog.ErrCorrupt, err)
	case e.Number == codeNoTable:
		return sqllog.ExplainNoTable(err)
	case e.Number == codeRebuilt:
		return fmt.Errorf("%w; a defragmentation or an ALTER TABLE has rebuilt the table: try again", err)
	case e.Number == codeStatementMode:
		return fmt.Errorf("%w (on Galera, also set wsrep_forced_binlog_format to NONE): %w", errStatements, err)
	}
	return err
}
