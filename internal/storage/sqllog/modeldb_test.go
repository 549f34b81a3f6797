package sqllog_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/hostselect"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
	"github.com/keelson-io/keelson/internal/testaid"
)

// modelTables is the state of a modelDB after one commit. It does not change afterwards.
type modelTables struct {
	head           sqllog.Head
	floor, deleted int64
	rows           []modelRow // by seq
	reports        map[string]modelReport
	blobs, status  map[string][]byte

	kind     string            // of the commit: the table that it is about
	appended []eventlog.Record // all that were ever appended in this timeline
}

type modelRow struct {
	eventlog.Row
	position eventlog.Position
}

type modelReport struct {
	seq int64
	at  time.Time
}

func (m *modelTables) clone() *modelTables {
	c := *m
	c.rows, c.appended, c.kind = slices.Clone(m.rows), slices.Clip(m.appended), ""
	c.reports, c.blobs, c.status = maps.Clone(m.reports), maps.Clone(m.blobs), maps.Clone(m.status)
	return &c
}

// first returns the first row of a batch. Its seq is 0 if there is none.
func (m *modelTables) first(position eventlog.Position) modelRow {
	if i := slices.IndexFunc(m.rows, func(r modelRow) bool { return r.position == position && r.Batch != nil }); i >= 0 {
		return m.rows[i]
	}
	return modelRow{}
}

// modelDB is a database that can lose any suffix of its commits, between any two statements. Like a pooler, it hides that from a
// client that is not in a transaction. It also loses the answers to commits. Its transactions run one at a time.
type modelDB struct {
	writer   chan struct{}      // has an element during a transaction
	onCommit func(*modelTables) // called with mu held

	mu      sync.Mutex
	rnd     *rand.Rand     // mu
	commits []*modelTables // mu
	host    int            // mu; counts the failovers
	locked  bool           // mu; the history's lock on this host
	calm    bool           // mu; no answer is lost
}

func newModelDB(seed uint64, onCommit func(*modelTables)) *modelDB {
	empty := &modelTables{
		head:    sqllog.Head{Epoch: 1, Guard: 1},
		reports: map[string]modelReport{}, blobs: map[string][]byte{}, status: map[string][]byte{},
	}
	return &modelDB{writer: make(chan struct{}, 1), onCommit: onCommit, rnd: rand.New(rand.NewPCG(seed, 0)), commits: []*modelTables{empty}}
}

func (db *modelDB) intN(n int) int {
	db.mu.Lock()
	defer db.mu.Unlock()
	return db.rnd.IntN(n)
}

func (db *modelDB) upTo(d time.Duration) time.Duration { return time.Duration(db.intN(int(d))) }

func (db *modelDB) now() (_ *modelTables, host int) {
	db.mu.Lock()
	defer db.mu.Unlock()
	return db.commits[len(db.commits)-1], db.host
}

// failOver takes back up to n commits, and returns them.
func (db *modelDB) failOver(n int) []*modelTables {
	db.mu.Lock()
	defer db.mu.Unlock()
	kept := max(1, len(db.commits)-n)
	lost := db.commits[kept:]
	db.commits, db.host, db.locked = slices.Clip(db.commits[:kept]), db.host+1, false
	return lost
}

var errModelCut = errors.New("the connection is cut")

func (db *modelDB) commit(tx *modelTables, host int) error {
	db.mu.Lock()
	defer db.mu.Unlock()
	if host != db.host {
		return errModelCut
	}
	db.commits = append(db.commits, tx)
	db.onCommit(tx)
	if !db.calm && db.rnd.IntN(40) == 0 {
		return errModelCut
	}
	return nil
}

var errModelLost = eventlog.Sentinel("the model has lost batches", eventlog.ErrLost)

// open returns a log whose statements are their own names.
func (db *modelDB) open() *sqllog.Log {
	p := &modelPool{db: db}
	cfg := sqllog.Config{
		Pool: p, Errors: p, Commits: p, Hosts: new(hostselect.Selector), Monitor: new(sqllog.SettingsMonitor), Logger: testaid.NoLog(),
		Conns: 8, ScanStarts: 1, DeleteRows: 5, ErrUnavailable: errors.New("the model is unavailable"), ErrLost: errModelLost,
		SQL: sqllog.SQL{
			Counters: "Counters", Load: "Load", Missing: "Missing", Batches: "Batches", Size: "Size", LockHead: "LockHead", NewEpoch: "NewEpoch",
			Name: "Name", Behind: "Behind", DeleteFuture: "Nothing", Leave: "Leave", Compaction: "Compaction",
		},
		Steps:    sqllog.StepSQL{Read: "ReadStep", Count: "CountStep"},
		Statuses: sqllog.RosterSQL{Prune: "Nothing"},
		History:  sqllog.HistorySQL{Clear: "Nothing", List: "ListBlobs", Delete: "DeleteBlob"},
	}
	log := sqllog.New(cfg)
	p.instance = log.Instance
	return log
}

// modelPool implements the parts of a driver that the model needs.
type modelPool struct {
	sqllog.Pool
	db       *modelDB
	instance string
}

func (p *modelPool) With(_ context.Context, fn func(sqllog.Conn) error) error {
	return fn(&modelConn{modelPool: p})
}

func (p *modelPool) OpenSnapshot(context.Context, sqllog.Access) (sqllog.Querier, func(), error) {
	c := &modelConn{modelPool: p, snapshot: true}
	c.tx, c.host = p.db.now()
	return c, func() {}, nil
}

func (*modelPool) EndDeadSessions(context.Context) ([]int64, error)          { return nil, nil }
func (*modelPool) RequestReports()                                           {}
func (*modelPool) Close()                                                    {}
func (*modelPool) Wrap(err error) error                                      { return err }
func (*modelPool) Appended()                                                 {}
func (*modelPool) AwaitAnnouncement(context.Context, eventlog.Position) bool { return false }
func (*modelPool) ProveDurable(context.Context, logstate.Place) error        { return nil }

func (*modelPool) Class(err error) sqllog.Class {
	final := sqllog.IsFinal(err)
	return sqllog.Class{Final: final, Transient: !final && !errors.Is(err, context.Canceled)}
}

func (*modelPool) Refused(_ context.Context, a *sqllog.Append, h sqllog.Head) error {
	if h.Position != a.Base.Position || h.Guard == a.Guard {
		return sqllog.Stale(h.Position, a.Base.Position)
	}
	return sqllog.Retry("the guard has changed")
}

type modelConn struct {
	sqllog.Conn
	*modelPool
	tx       *modelTables // nil outside a transaction
	host     int          // of tx
	snapshot bool
	deferred []func(*modelTables) // the writes of a snapshot
}

// read makes a round trip, and returns what the statement sees.
func (c *modelConn) read(ctx context.Context) (*modelTables, error) {
	if !jobs.Sleep(ctx, c.db.upTo(4*time.Millisecond)) {
		return nil, ctx.Err()
	}
	m, host := c.db.now()
	switch {
	case c.tx == nil:
		return m, nil
	case host != c.host && !c.snapshot: // a former primary may still answer reads
		return nil, errModelCut
	}
	return c.tx, nil
}

func (c *modelConn) write(ctx context.Context, kind string, fn func(*modelTables)) error {
	if c.snapshot {
		c.deferred = append(c.deferred, fn)
		return nil
	}
	if c.tx == nil {
		return c.Transaction(ctx, func() error { return c.write(ctx, kind, fn) })
	}
	m, err := c.read(ctx)
	if err == nil {
		fn(m)
		m.kind += kind
	}
	return err
}

func (c *modelConn) Transaction(ctx context.Context, fn func() error) error {
	select {
	case c.db.writer <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { c.tx = nil; <-c.db.writer }()
	m, host := c.db.now()
	c.tx, c.host = m.clone(), host
	if err := fn(); err != nil {
		return err
	}
	return c.db.commit(c.tx, host)
}

func (c *modelConn) Durably(ctx context.Context, fn func() error) error {
	return c.Transaction(ctx, fn)
}
func (c *modelConn) Exclusively(ctx context.Context, fn func() error) error {
	return c.Transaction(ctx, fn)
}
func (*modelConn) Serial() int64               { return 0 }
func (*modelConn) List(numbers ...int64) []any { return []any{numbers} }

func (c *modelConn) commitSnapshot(ctx context.Context) error {
	writer := &modelConn{modelPool: c.modelPool}
	return writer.Transaction(ctx, func() error {
		if writer.host != c.host {
			return errModelCut
		}
		for _, write := range c.deferred {
			write(writer.tx)
		}
		return nil
	})
}

func (c *modelConn) Exec(ctx context.Context, statement string, args ...any) error {
	switch statement {
	case "Nothing", "SELECT 1":
		return nil
	case "COMMIT":
		return c.commitSnapshot(ctx)
	case "Leave":
		return c.write(ctx, "", func(m *modelTables) { delete(m.reports, c.instance) })
	case "CountStep":
		return c.write(ctx, "", func(m *modelTables) { m.status[args[0].(string)] = args[1].([]byte) })
	case "DeleteBlob":
		return c.write(ctx, "history", func(m *modelTables) { delete(m.blobs, args[0].(string)) })
	case "NewEpoch":
		return c.write(ctx, "", func(m *modelTables) {
			id := eventlog.BatchID(args[3].([]byte))
			m.head.Place = logstate.Place{Position: eventlog.Position(args[0].(int64)), Seq: args[1].(int64), Revision: args[2].(int64), ID: id}
			m.head.Epoch++
			m.head.Guard++
		})
	}
	panic(statement)
}

// query returns the rows of a query.
func (m *modelTables) query(statement string, args []any) (result [][]any) {
	h, add := m.head, func(row ...any) { result = append(result, row) }
	switch statement {
	case "Counters":
		add(h.Position, h.Seq, h.Revision, h.HeadID(), h.Epoch, h.Guard, 0, m.floor, m.deleted, 0)
	case "LockHead":
		add(h.Position, h.Seq, h.Revision, h.Epoch, h.HeadID(), 0)
	case "Size":
		add(0)
	case "Name":
		add("model")
	case "Missing":
		add(m.floor, h.Seq, 0)
	case "ReadStep":
		add(h.Position, h.Epoch, m.first(eventlog.Position(args[0].(int64))).Batch, m.status[args[1].(string)])
	case "Batches":
		for _, position := range args[0].([]int64) {
			add(position, m.first(eventlog.Position(position)).Batch)
		}
	case "Load", "Compaction":
		for _, r := range m.rows {
			if statement == "Load" && r.Seq > args[0].(int64) {
				add(r.Seq, r.Header, r.Key)
			} else if statement == "Compaction" && m.appended[r.Seq-1].Kind == eventlog.KindCompact {
				result = [][]any{{r.Seq, r.Header}}
			}
		}
	case "Behind":
		seq := int64(math.MaxInt64)
		for instance, r := range m.reports {
			if instance != args[0] && time.Since(r.at) < logstate.ReaderTerm {
				seq = min(seq, r.seq)
			}
		}
		add(seq)
	case "ListBlobs":
		for name, data := range m.blobs {
			add(name, len(data))
		}
	}
	return result
}

func (c *modelConn) Each(ctx context.Context, statement string, args, dest []any, fn func() error) error {
	m, err := c.read(ctx)
	if err != nil {
		return err
	}
	for _, row := range m.query(statement, args) {
		for i, value := range row {
			to := reflect.ValueOf(dest[i]).Elem()
			to.Set(reflect.ValueOf(value).Convert(to.Type()))
		}
		if err := fn(); err != nil {
			return err
		}
	}
	return nil
}

func (c *modelConn) QueryRow(ctx context.Context, statement string, args ...any) sqllog.Row {
	return sqllog.RowFunc(func(dest ...any) error {
		missing := fmt.Errorf("%s: %w", statement, sql.ErrNoRows)
		err := c.Each(ctx, statement, args, dest, func() error {
			missing = nil
			return nil
		})
		if err != nil {
			return err
		}
		return missing
	})
}

func (c *modelConn) Head(ctx context.Context) (sqllog.Head, error) {
	m, err := c.read(ctx)
	if err != nil {
		return sqllog.Head{}, err
	}
	return m.head, nil
}

func (c *modelConn) Tail(ctx context.Context, t sqllog.PageQuery) (*sqllog.Page, bool, error) {
	m, err := c.read(ctx)
	if err != nil {
		return nil, false, err
	}
	h, from := m.head, t.Next
	p := &sqllog.Page{Head: h.Position, Newest: h.Seq, Epoch: h.Epoch, Guard: h.Guard, Floor: m.floor, Previous: m.first(t.After).Batch}
	if from == 0 {
		from = m.first(t.After + 1).Seq
	}
	for _, r := range m.rows {
		if from > 0 && r.Seq >= from && len(p.Rows) < t.Rows() {
			p.Rows = append(p.Rows, r.Row)
		}
	}
	return p, false, nil
}

func (c *modelConn) Fetch(ctx context.Context, f *sqllog.Fetch, lineage *sqllog.Lineage) error {
	m, err := c.read(ctx)
	for i := 0; err == nil && i < len(m.rows); i++ {
		if r := m.rows[i].Row; slices.Contains(f.Seqs, r.Seq) {
			lineage.Epoch, lineage.Batch = m.head.Epoch, m.first(eventlog.Position(lineage.Position)).Batch
			err = f.Add(&r, len(r.Value))
		}
	}
	return err
}

func (c *modelConn) Append(ctx context.Context, a *sqllog.Append) (int64, error) {
	return 0, c.Transaction(ctx, func() error {
		h := &c.tx.head
		if h.Position != a.Base.Position || h.ID != a.Base.ID || h.Guard != a.Guard {
			return sqllog.ErrRefused
		}
		revision := max(h.Revision, a.Place.Revision)
		h.Place = a.Place
		h.Revision = revision
		return c.Insert(ctx, a)
	})
}

func (c *modelConn) Insert(ctx context.Context, a *sqllog.Append) error {
	return c.write(ctx, "append", func(m *modelTables) {
		for i, r := range a.Rows {
			r.Key, r.Value = slices.Clone(r.Key), slices.Clone(r.Value)
			record := a.Records[i]
			record.Key, record.Value = r.Key, r.Value
			m.rows, m.appended = append(m.rows, modelRow{r, record.Position}), append(m.appended, record)
		}
	})
}

func (c *modelConn) RaiseGuard(ctx context.Context) (guard int64, err error) {
	err = c.write(ctx, "", func(m *modelTables) {
		m.head.Guard++
		guard = m.head.Guard
	})
	return guard, err
}

func (c *modelConn) Delete(ctx context.Context, seqs []int64) (int64, bool, error) {
	return 0, false, c.write(ctx, "delete", func(m *modelTables) {
		m.rows = slices.DeleteFunc(m.rows, func(r modelRow) bool {
			if !slices.Contains(seqs, r.Seq) {
				return false
			}
			m.floor, m.deleted = max(m.floor, r.Seq), m.deleted+1
			return true
		})
	})
}

func (c *modelConn) InsertBlob(ctx context.Context, name string, data []byte) error {
	return c.write(ctx, "history", func(m *modelTables) {
		if m.blobs[name] == nil {
			m.blobs[name] = data
		}
	})
}

func (c *modelConn) Report(ctx context.Context, seq int64, _ bool) (others int, err error) {
	err = c.write(ctx, "", func(m *modelTables) {
		m.reports[c.instance] = modelReport{seq, time.Now()}
		others = len(m.reports) - 1
	})
	return others, err
}

// modelHistory is the history of a modelDB, on a connection of its own.
type modelHistory struct{ db *modelDB }

func (h modelHistory) conn() *modelConn { return &modelConn{modelPool: &modelPool{db: h.db}} }
func (modelHistory) Scarce() bool       { return false }

func (modelHistory) Slice(context.Context, string, int64, int64) ([]byte, error) {
	return nil, errors.ErrUnsupported
}

func (h modelHistory) Database() archive.Database { return h }

func (modelHistory) Fetch(_ context.Context, extents []pack.Extent) [][]byte {
	return make([][]byte, len(extents))
}

func (h modelHistory) Put(ctx context.Context, name string, data []byte) error {
	return h.conn().InsertBlob(ctx, name, data)
}

func (h modelHistory) Delete(ctx context.Context, names ...string) (err error) {
	for i := 0; i < len(names) && err == nil; i++ {
		err = h.conn().Exec(ctx, "DeleteBlob", names[i])
	}
	return err
}

func (h modelHistory) List(ctx context.Context) (map[string]int64, error) {
	var name string
	var size int64
	sizes := make(map[string]int64)
	return sizes, h.conn().Each(ctx, "ListBlobs", nil, []any{&name, &size}, func() error {
		sizes[name] = size
		return nil
	})
}

func (h modelHistory) Get(ctx context.Context, name string) ([]byte, error) {
	m, err := h.conn().read(ctx)
	if err != nil {
		return nil, err
	}
	if m.blobs[name] == nil {
		return nil, archive.ErrDropped
	}
	return m.blobs[name], nil
}

func (h modelHistory) Revision(ctx context.Context) (int64, error) {
	head, err := h.conn().Head(ctx)
	return head.Revision, err
}

// Lock takes a lock that a failover frees without notice.
func (h modelHistory) Lock(ctx context.Context) (unlock func()) {
	db := h.db
	for began := time.Now(); time.Since(began) < time.Minute && jobs.Sleep(ctx, db.upTo(20*time.Millisecond)); {
		db.mu.Lock()
		taken, host := db.locked, db.host
		db.locked = true
		db.mu.Unlock()
		if !taken {
			return func() {
				db.mu.Lock()
				defer db.mu.Unlock()
				db.locked = db.locked && db.host != host
			}
		}
	}
	return func() {}
}
