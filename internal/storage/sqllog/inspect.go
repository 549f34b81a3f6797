package sqllog

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/storage/check"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/sqllog/hostselect"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

// Inspector reads one snapshot of a database that may be damaged. It needs no Pool and
// writes nothing. It implements rowSource and Snapshot.
type Inspector struct {
	log   *Log
	q     Querier
	close func() error

	through     int64 // seq; see KeepDurable
	readRetired bool
}

// Inspect returns an Inspector for the snapshot q, which end closes.
func (l *Log) Inspect(q Querier, end func() error) *Inspector {
	s := liveSnapshot{q, KeepAlive(q)}
	return &Inspector{log: l, q: s, close: func() error { s.Stop(); return end() }, through: math.MaxInt64}
}

// Subject is a snapshot for Check, with what its driver knows.
type Subject struct {
	*Inspector
	Driver   string   // names the datastore in the report
	Prefix   string   // of table names in statements
	Tables   []string // that a server needs, besides those of the log itself
	Settings Findings // as a server would judge them
}

// Opener opens a Subject.
type Opener func(context.Context, *logrus.Entry) (Subject, error)

// Check looks for damage in the snapshot that open returns. Logged warnings go into the report, so that
// each one appears once and counts for the verdict. If the check fails, they go to the standard logger.
func Check(ctx context.Context, progress check.Progress, open Opener) (report *check.Report, err error) {
	var held heldWarnings
	logger := logrus.New()
	logger.SetOutput(io.Discard)
	logger.AddHook(&held)
	in, err := open(ctx, logrus.NewEntry(logger))
	if err == nil {
		report, err = in.check(ctx, progress)
		err = errors.Join(err, in.Close())
	}
	if err != nil {
		LogWarnings(logrus.NewEntry(logrus.StandardLogger()), held.all)
		return report, err
	}
	for _, warning := range held.all {
		if !slices.Contains(report.Warnings, warning) {
			report.Warnings = append(report.Warnings, warning)
		}
	}
	return report, nil
}

func (in Subject) check(ctx context.Context, progress check.Progress) (*check.Report, error) {
	if err := in.checkReadable(ctx); err != nil {
		return nil, err
	}
	c := check.New(in.Driver, progress)
	hosts := in.log.Hosts.Latest()
	c.Warnings = slices.Concat(in.Settings.Warnings, hosts.Stale)
	if hosts.Refusal != nil {
		c.Findings = append(c.Findings, check.Finding{Kind: "host", Where: "database", Problem: hosts.Refusal.Error(), Advice: "until then, servers cannot start"})
	}
	var alter string
	err := in.q.QueryRow(ctx, in.log.SQL.Unsafe).Scan(&alter)
	if alter != "" {
		c.Findings = append(c.Findings, check.Finding{Kind: "table", Where: "schema", Problem: "some tables are not crash-safe or not replicated", Advice: "run " + alter})
	} else if in.Settings.Refusal != nil { // else it is about the same tables
		c.Findings = append(c.Findings, check.Finding{Kind: "setting", Where: "database", Problem: in.Settings.Refusal.Error(), Advice: "servers refuse this setting"})
	}
	if err == nil {
		var create string
		err = in.q.Each(ctx, in.log.SQL.Unindexed, nil, []any{&create}, func() error {
			c.Findings = append(c.Findings, check.Finding{Kind: "table", Where: "schema", Problem: "a primary key or index is missing", Advice: "run " + create})
			return nil
		})
	}
	if err == nil && len(c.Findings) == 0 {
		in.checkLookup(ctx, c)
	}
	before := len(c.Findings)
	if err == nil {
		err = in.checkTables(ctx, c)
	}
	if err == nil {
		err = checkRows(ctx, c, in, RowOverhead)
	}
	if len(c.Findings) > before {
		if hidden := in.log.hiddenRows(ctx, in.q); hidden != nil {
			return nil, hidden
		}
	}
	return &c.Report, in.log.Errors.Wrap(err)
}

// checkReadable refuses data that a snapshot cannot save either. checkRows reports other errors.
func (in *Inspector) checkReadable(ctx context.Context) error {
	counters, err := in.Counters(ctx)
	if err == nil && counters.Guard&Retired != 0 {
		return ErrRetiredSource
	}
	if err == nil || !in.log.Errors.Class(err).NoTables {
		_, err = in.Newest(ctx)
	}
	if err != nil && in.log.Errors.Class(err).NoTables {
		return fmt.Errorf("the data cannot be read, because a table is missing (%w): %s", err, ReloadAdvice)
	}
	return nil
}

// NewSource returns the data of in, and logs why it may lack the newest writes. opt.Logger may be nil.
func NewSource(ctx context.Context, in *Inspector, opt driver.SourceOptions) (snapshot.Source, error) {
	in.readRetired = opt.Retired
	if refusal := in.log.Hosts.Latest().Refusal; refusal != nil {
		LogWarnings(opt.Logger, []string{hostselect.CannotStart + refusal.Error()})
	}
	var replica bool // with a choice of hosts, the Selector has warned of it
	if !in.log.Hosts.HasChoice() && in.queryRow(ctx, in.log.SQL.Replica).Scan(&replica) == nil && replica {
		LogWarnings(opt.Logger, []string{"reading from a read-only database host, which may lack the newest writes: for current data, use the primary"})
	}
	return newLogSource(ctx, &SnapshotLog{Reads: in}, opt)
}

// checkLookup finds a batch as servers do. That needs a column and an index that the check of the rows does not.
func (in *Inspector) checkLookup(ctx context.Context, c *check.Checker) {
	var l Lineage
	err := in.queryRow(ctx, in.log.SQL.Lineage, int64(1)).Scan(&l.Epoch, &l.Batch)
	if err == nil || !in.log.Errors.Class(err).Altered { // later steps report other errors
		return
	}
	c.Findings = append(c.Findings, check.Finding{
		Kind: "table", Where: "schema", Problem: "servers cannot read the log: " + err.Error(),
		Advice: "undo the changes to the table's columns and indexes; the index keelson_begins must not be INVISIBLE or IGNORED",
	})
}

// checkTables finds missing or damaged tables and rows that the log does not depend on, but a server does.
func (in Subject) checkTables(ctx context.Context, c *check.Checker) error {
	for _, table := range in.Tables {
		var rows int
		count := "SELECT COUNT(*) FROM (SELECT DISTINCT * FROM " + in.Prefix + table + ") r" // a plain count may read only an index
		err := in.log.Errors.Wrap(in.queryRow(ctx, count).Scan(&rows))
		f := check.Finding{Kind: "table", Where: "schema"}
		switch {
		case err != nil && in.log.Errors.Class(err).NoTables:
			f.Problem = fmt.Sprintf("the table %s (keelson_%[1]s on MySQL) is missing", table)
			f.Advice = hints.SaveAndRestore
		case in.Damage(err):
			f.Problem, f.Advice = fmt.Sprintf("the table %s cannot be read: %s", table, err), hints.SaveAndRestore+"; if that fails, restore a backup"
		case errors.Is(err, in.log.ErrUnavailable):
			return err
		case err != nil:
			c.Note("the table %s was not checked: %s", table, err)
			continue
		case rows == 0 && table == "name":
			f.Problem, f.Advice = noName, "restore a backup"
		case rows == 0 && table == "lessor":
			f.Problem, f.Advice = noLessor, "run "+in.log.SQL.NewLessor
		default:
			continue
		}
		c.Findings = append(c.Findings, f)
	}
	return nil
}

// savepoint runs fn so that its error does not abort the snapshot.
func (in *Inspector) savepoint(ctx context.Context, fn func() error) error {
	if err := in.q.Exec(ctx, "SAVEPOINT inspect"); err != nil {
		return err
	}
	if err := fn(); err != nil {
		_ = in.q.Exec(ctx, "ROLLBACK TO SAVEPOINT inspect") // if this fails, so does the next call
		return err
	}
	return in.q.Exec(ctx, "RELEASE SAVEPOINT inspect")
}

// Ask runs a query of the driver on in. Its error does not abort the snapshot.
func Ask(ctx context.Context, in *Inspector, sql string, args ...any) Row {
	return Peek(ctx, in.q, sql, args...)
}

// Peek runs a query in the transaction of q, and then releases the locks that the query has taken.
func Peek(ctx context.Context, q Querier, sql string, args ...any) Row {
	return RowFunc(func(dest ...any) error {
		if err := q.Exec(ctx, "SAVEPOINT peek"); err != nil {
			return err
		}
		err := q.QueryRow(ctx, sql, args...).Scan(dest...)
		undoErr := q.Exec(ctx, "ROLLBACK TO SAVEPOINT peek")
		return cmp.Or(err, undoErr)
	})
}

// queryRow runs a query in a savepoint.
func (in *Inspector) queryRow(ctx context.Context, sql string, args ...any) Row {
	return RowFunc(func(dest ...any) error {
		return in.savepoint(ctx, func() error { return in.q.QueryRow(ctx, sql, args...).Scan(dest...) })
	})
}

// Newest returns the seq of the last row; 0 if there is none.
func (in *Inspector) Newest(ctx context.Context) (seq int64, err error) {
	err = in.queryRow(ctx, in.log.SQL.Newest).Scan(&seq)
	return seq, err
}

// Counters returns the rows of head and kept, or sql.ErrNoRows if one is missing.
func (in *Inspector) Counters(ctx context.Context) (c logstate.Counters, err error) {
	return scanCounters(in.queryRow(ctx, in.log.SQL.Counters))
}

// Rows implements check.Source.
func (in *Inspector) Rows(ctx context.Context, from int64, limit int, fn func(*check.Row)) error {
	r := check.Row{Position: new(int64)}
	return in.savepoint(ctx, func() error {
		return in.q.Each(ctx, in.log.SQL.Rows, []any{from, limit}, []any{&r.Seq, r.Position, &r.Revision, &r.Header, &r.Key, &r.Batch, &r.Value}, func() error {
			fn(&r)
			return nil
		})
	})
}

// Damage reports whether err says that the database cannot read its stored data.
func (in *Inspector) Damage(err error) bool {
	return err != nil && in.log.Errors.Class(err).Damage || errors.Is(err, eventlog.ErrCorrupt)
}

// IfTransient returns err if a later query may succeed. Otherwise Load reports the cause, and can name it better.
func (in *Inspector) IfTransient(err error) error {
	if errors.Is(err, sql.ErrNoRows) || !in.log.Errors.Class(err).Transient {
		return nil
	}
	return in.log.Errors.Wrap(err)
}

// Load implements Snapshot.
func (in *Inspector) Load(ctx context.Context, fn func(*eventlog.Record) error) (eventlog.Head, error) {
	var ld loader
	kept := prefix{through: in.through, fn: fn}
	if err := in.log.load(ctx, in.q, &ld, kept.add); err != nil {
		return eventlog.Head{}, fmt.Errorf("load %s: %w", in.log.Database, cmp.Or(in.log.hiddenRows(ctx, in.q), in.log.Errors.Wrap(err)))
	}
	if ld.head.Guard&Retired != 0 && !in.readRetired {
		return eventlog.Head{}, ErrRetiredSource
	}
	return kept.head(ld.Result()), nil
}

// Scan implements Snapshot.
func (in *Inspector) Scan(through int64) eventlog.Scan {
	return &scan{log: in.log, through: through, snapshot: in.q}
}

// InUse implements Snapshot.
func (in *Inspector) InUse(ctx context.Context) bool {
	var n int
	return in.queryRow(ctx, in.log.SQL.Instances, logstate.ReaderTerm.Seconds()).Scan(&n) != nil || n > 0
}

// Close ends the snapshot.
func (in *Inspector) Close() error { return in.close() }

// heldWarnings is a logrus.Hook that keeps the messages. Hosts are probed concurrently.
type heldWarnings struct {
	mu  sync.Mutex
	all []string // mu, while the check runs
}

func (*heldWarnings) Levels() []logrus.Level {
	return []logrus.Level{logrus.ErrorLevel, logrus.WarnLevel}
}

func (h *heldWarnings) Fire(e *logrus.Entry) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.all = append(h.all, e.Message)
	return nil
}
