package sqllog

import (
	"context"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/hostselect"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
	"github.com/keelson-io/keelson/internal/storage/sqllog/pace"
)

// Config is what a driver supplies.
type Config struct {
	Pool     Pool
	Hosts    *hostselect.Selector // the one that Pool's connections use
	Monitor  *SettingsMonitor     // the one that checks them
	Errors   Errors
	Commits  Commits
	SQL      SQL
	Steps    StepSQL
	Statuses RosterSQL
	History  HistorySQL

	Database string // names the database in errors; contains no secret
	Logger   *logrus.Entry
	Actions  *jobs.Actions
	Timeout  time.Duration // of a call, including retries; if 0, DefaultTimeout and a patience.Grace

	Conns      int // size of the pool; at least MinConns
	ScanStarts int // how many Scans may be in Pool.HoldCompaction at once
	DeleteRows int // how many records one transaction deletes

	ErrUnavailable, ErrLost, ErrNotDurable, ErrNotLessor, ErrExists, ErrInUse error // the driver's sentinels
}

// SQL has the statements whose parameters and columns are the same in every database.
type SQL struct {
	Counters      string // -> the fields of logstate.Counters
	Lineage       string // position -> epoch, batch id at that position
	Load          string // after seq, limit -> seq, header, key
	Scan          string // from seq, through seq, rows, bytes -> seq, header, key, value
	Missing       string // List of a seq -> floor, newest seq, number of rows with that seq
	Batches       string // List of two positions -> position, batch id
	Size          string // -> bytes on disk
	LockHead      string // -> position, seq, revision, epoch, batch id, appended bytes
	NewEpoch      string // position, seq, revision, batch id, appended bytes; also raises the guard
	Name          string // -> the name of the data
	TablesID      string // optional; -> a number that changes when a dump is restored
	Rows          string // from seq, limit -> seq, position, revision, header, key, batch id, value
	Newest        string // -> seq of the last row
	Instances     string // seconds -> number of reports within that time of now
	Expired       string // -> lease
	TimeLeft      string // lease, the same lease -> seconds or NULL, whether the lessor has stored a deadline or an expiry
	HadLessor     string // instance -> whether it had the lessor's role last
	Behind        string // instance, seconds -> lowest seq in the others' reports since then
	DeleteFuture  string // instance, seconds; deletes the others' reports dated further ahead
	ClusterID     string // -> the ID; empty if not set yet, NULL if an old release made the tables
	InitClusterID string // ID; sets it if it is empty
	Release       string // instance; frees the lessor row, unless it is free already
	Leave         string // seq, instance; updates its report, and dates it back so far that it is pruned
	Reported      string // -> the highest seq, up to the head, that instances have recorded as durable
	Prune         string // deletes old reports; empty if Conn.Report does
	Unsafe        string // -> the ALTERs for tables that are not crash-safe or not replicated; empty if none
	Unindexed     string // -> one row for each missing primary key or index: the statement that creates it
	Hidden        string // -> a table under row-level security, or ""; empty if the database has none
	Complete      string // -> whether the head and all records are visible; only used with Hidden
	Importing     string // -> nonzero if the tables belong to an import that has not committed; empty if such tables are invisible
	LessorTaken   string // -> whether an instance holds the lessor row
	NewLessor     string // creates the lessor row; only shown as advice
	Replica       string // -> whether the server is a read-only replica
	Compaction    string // -> seq, header of the newest compaction record; no row if there is none
	CatchUp       string // returns once the server has applied all commits; empty if it never lags
}

// Pool has the connections to the primary. Its methods are safe for concurrent use, and do
// not retry. The database ends each transaction whose client is silent; see package heartbeat.
type Pool interface {
	// With runs fn on a pooled connection.
	With(ctx context.Context, fn func(Conn) error) error
	// OpenSnapshot begins a transaction that sees one state of the database, on a
	// connection that Close does not wait for.
	OpenSnapshot(ctx context.Context, access Access) (q Querier, end func(), err error)
	// HoldCompaction calls fn with the head while no instance can delete records.
	HoldCompaction(ctx context.Context, fn func(head eventlog.Position) error) error
	// BeginImport begins a transaction on current tables. It may take arbitrarily long.
	BeginImport(ctx context.Context) (ImportTx, error)
	// RequestReports asks other instances to report now, if the database can notify them.
	RequestReports()
	// EndDeadSessions ends sessions that hold locks for a silent or slow client, where the database's
	// own timeouts do not. It returns their ids.
	EndDeadSessions(ctx context.Context) ([]int64, error)
	// Reset discards the pooled connections.
	Reset()
	Close()
}

// Access is the access mode of a transaction, as SQL spells it.
type Access string

// The access modes.
const (
	ReadOnly  Access = "READ ONLY"
	ReadWrite Access = "READ WRITE"
)

// ImportTx is the transaction of an import.
type ImportTx interface {
	Conn
	// Clear deletes all records and leases, counts them as compacted, and renames the data:
	// to name, or randomly if that is empty.
	Clear(ctx context.Context, seq, bytes int64, name string) error
	SetClusterID(ctx context.Context, id string) error
	// Commit commits durably. It ignores the end of ctx, which would leave the outcome unknown.
	Commit(ctx context.Context) error
	// Close rolls back unless Commit has succeeded, and releases the connection.
	Close()
}

// Errors interprets the errors of a database.
type Errors interface {
	Class(err error) Class
	// Wrap adds the sentinel or the advice that applies to err, which may be nil.
	Wrap(err error) error
}

// Class says how to react to an error.
type Class struct {
	Altered      bool // a column or an index that the statement names is missing or disabled
	Final        bool // a sentinel: no retry can help
	Transient    bool // the same call may succeed soon
	Outdated     bool // the other pooled connections probably fail in the same way
	Unauthorized bool // the server rejected a password or certificate
	Damage       bool // the database cannot read its stored data
	NoTables     bool // keelson's tables do not exist
	Busy         bool // the server or its pooler is full, starting or stopping
	Throttled    bool // with Busy: the account has used up its statements, not its connections
	NotDone      bool // the statement has no effect and never will
}

// Commits covers the differences in how databases commit and replicate.
type Commits interface {
	// Appended is called once a batch of this instance is durable. It must not block.
	Appended()
	// Refused explains an ErrRefused from the head that was read after it. It returns nil if
	// a is in the log after all, a Retry to send a again with the head's guard, or the
	// result of the Append.
	Refused(ctx context.Context, a *Append, head Head) error
	// AwaitAnnouncement waits briefly for another instance to call a position durable, and reports whether one has.
	AwaitAnnouncement(ctx context.Context, position eventlog.Position) bool
	// ProveDurable returns once a crash or failover cannot lose a batch that was read, or a pipeline.ErrDropped if one has.
	ProveDurable(ctx context.Context, batch logstate.Place) error
}

// Querier runs statements. It is for one goroutine at a time.
type Querier interface {
	Exec(ctx context.Context, sql string, args ...any) error
	QueryRow(ctx context.Context, sql string, args ...any) Row
	// Each scans every row into dest and calls fn. A *sql.RawBytes is filled without a copy.
	Each(ctx context.Context, sql string, args, dest []any, fn func() error) error
	// List returns the arguments for a list of numbers.
	List(numbers ...int64) []any
	// Transaction runs fn in a transaction, which it commits unless fn fails.
	Transaction(ctx context.Context, fn func() error) error
}

// Row is the result of a query for one row.
type Row interface{ Scan(dest ...any) error }

// Conn is a pooled connection with the operations whose SQL differs in shape between
// databases. None of them retries; all except Append and Insert are safe to repeat.
type Conn interface {
	Querier
	Reader
	Writer
	Leases

	// Serial is that of the connection's SettingsCheck.
	Serial() int64
	// Examine looks for trouble that builds up slowly. It is too costly for a SettingsCheck.
	Examine(ctx context.Context) (warnings []string, err error)
}

// Reader reads the log.
type Reader interface {
	// Head fails on a read-only server, which may have old data.
	Head(ctx context.Context) (Head, error)
	// Tail reads the next page for t. Provisional means that it may not be durable yet. Like Head, it fails on a read-only server.
	Tail(ctx context.Context, t PageQuery) (p *Page, provisional bool, err error)
	// Fetch adds rows to f, and fills in lineage from the same state if there are any.
	Fetch(ctx context.Context, f *Fetch, lineage *Lineage) error
}

// Writer changes the database.
type Writer interface {
	// Append commits a durably, or returns ErrRefused if the head is not a's base and guard.
	// With a.Rebase, the head may be after the base. With a.Pipelined, it may return before a is durable, and set a.Flush.
	// total is the number of bytes ever appended, or 0 if the database does not return it.
	// Unless an error is Final, NotDone or ErrUnavailable, the outcome is unknown.
	Append(ctx context.Context, a *Append) (total int64, err error)
	// Stage begins the transaction of a turn without a lock, and sends the first h.Staged values, as many
	// as the database can take. They last until the turn ends.
	Stage(ctx context.Context, h *pace.Hold, values [][]byte) error
	// BeginTurn begins a transaction unless Stage has, queues for the lock on the head, and then is Tail,
	// in one round trip if possible. An Append with h commits the transaction.
	BeginTurn(ctx context.Context, h *pace.Hold, t PageQuery) (p *Page, provisional bool, err error)
	// AbortTurn ends every turn that has not led to a commit. It rolls back, or else discards the connection.
	AbortTurn(ctx context.Context, h *pace.Hold)
	// Exclusively is Transaction for an fn that locks the head. Its client may be silent for only MaxSilence.
	Exclusively(ctx context.Context, fn func() error) error
	// RaiseGuard raises the guard durably. It returns the new one, or 0 if it is not known.
	RaiseGuard(ctx context.Context) (guard int64, err error)
	// Insert inserts the rows of a in the caller's transaction. It does not change the head.
	Insert(ctx context.Context, a *Append) error
	// Durably is Transaction. If it returns nil, the commit is as durable as that of an Append.
	Durably(ctx context.Context, fn func() error) error
	// Delete deletes the oldest of these records in the caller's transaction, as many as that should take. It returns
	// the number of bytes ever freed, or 0 if not known, and whether records may be left.
	Delete(ctx context.Context, seqs []int64) (freed int64, more bool, err error)
	// InsertBlob adds a blob to the history in the caller's transaction, unless it has the name already.
	InsertBlob(ctx context.Context, name string, data []byte) error
	// Report stores how far this instance has read, and counts the others. With durable, all
	// earlier commits are durable when it returns.
	Report(ctx context.Context, seq int64, durable bool) (others int, err error)
}

// Leases reads and writes the lease tables; see lease.Notes.
type Leases interface {
	// Claim keeps the lessor row, or takes it if term is not 0. Taking it deletes the deadlines, and replaces the previous
	// term, which is 0 if there is none: see term.go.
	Claim(ctx context.Context, term int64) (held bool, previous int64, err error)
	// Renew durably extends the leases that have not expired, and returns those.
	Renew(ctx context.Context, ids, seconds []int64) (map[int64]bool, error)
	// Expire durably expires the leases that nobody has renewed, and returns the time left
	// of the others. It fails unless this instance is the lessor.
	Expire(ctx context.Context, ids []int64) (map[int64]time.Duration, error)
	Forget(ctx context.Context, ids []int64) error
	// SetDeadlines durably stores deadlines, unless later ones are stored.
	SetDeadlines(ctx context.Context, ids []int64, left []time.Duration) error
}
