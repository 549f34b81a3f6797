package takeover

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/snapshot/kine"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/registry"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// In a database server, the table named stateTable has one number: the position of keelson's
// log that kine's table supersedes. It is 0 at first, and an export sets it to the position
// that it has read. The import is pending while the log is at that position, so the commit of
// the import ends that state atomically. Afterwards the number is set to superseded, because
// a restore may take the log back.
//
// The hyphen makes Kamaji's move between MySQL servers fail before it writes anything: its
// dump quotes no table names. It escapes no values either, and would damage keelson's log.
const (
	stateTable = "keelson-kine"
	superseded = -1
)

// server is what differs between PostgreSQL and MySQL, besides the dialect.
type server interface {
	// connect creates a missing database if create is set.
	connect(ctx context.Context, create bool) (*connection, error)
}

// connection is an open database of a server.
type connection struct {
	table
	source    string // the endpoint for kine.OpenURL
	options   kine.Options
	datastore string // the URL of keelson's data

	state, head tableName
	headRow     string // the condition for the row of head that has the position of keelson's log

	hiding string // on PostgreSQL, the schema in which kine's user looks before public.kine
	stray  error  // on PostgreSQL, set if a restore may have put the data into another schema
}

// checkDatastore checks the URL of keelson's data. Its error does not name --datastore, which the user has not set.
func checkDatastore(url string) error {
	_, err := registry.Place(url, "")
	return cmp.Or(errors.Unwrap(err), err)
}

// tableName names a table in statements, and for dialect.columns.
type tableName struct{ quoted, param string }

// shared is an Endpoint in a database server.
type shared struct{ server server }

// look reads in the opposite order of a takeover's writes, so another replica's progress
// cannot look like a conflict.
func (c *connection) look(ctx context.Context) (s status, err error) {
	if s.supersedes, err = c.number(ctx, c.state, "SELECT supersedes FROM "+c.state.quoted); err != nil {
		return s, err
	}
	if s.position, err = c.number(ctx, c.head, "SELECT position FROM "+c.head.quoted+" WHERE "+c.headRow); err != nil {
		return s, err
	}
	if s.supersedes == 0 && s.position > 0 {
		retired := fmt.Sprintf("SELECT position FROM %s WHERE %s AND (fence & %d) <> 0", c.head.quoted, c.headRow, int64(sqllog.Retired))
		if s.supersedes, err = c.number(ctx, c.head, retired); err != nil {
			return s, err
		}
		s.unrecorded = s.supersedes != 0
	}
	s.table, err = c.table.state(ctx)
	return s, err
}

// lookForLosses is look, and also finds what an incomplete restore has left out.
func (c *connection) lookForLosses(ctx context.Context) (status, error) {
	s, err := c.look(ctx)
	switch {
	case err != nil, s.table == missing:
	case s.table == fenced && s.position == 0: // a takeover creates stateTable before it fences, so this is read last
		var columns []string
		columns, err = c.columns(ctx, c.state.param)
		s.noStateTable = len(columns) == 0
	case s.position > 0 && s.kineIsCurrent():
		s.noRows, err = c.empty(ctx)
	}
	return s, err
}

// number returns 0 if the table or the row is missing.
func (c *connection) number(ctx context.Context, table tableName, query string) (n int64, err error) {
	if columns, err := c.columns(ctx, table.param); err != nil || len(columns) == 0 {
		return 0, err
	}
	if err = c.db.QueryRowContext(ctx, query).Scan(&n); errors.Is(err, sql.ErrNoRows) {
		return 0, nil
	}
	return n, err
}

// prepare creates the tables that are missing, and returns the state afterwards.
func (c *connection) prepare(ctx context.Context) (status, error) {
	s, err := c.look(ctx)
	if err == nil && (s.supersedes == 0 || s.unrecorded) {
		err = c.change(ctx, "CREATE TABLE IF NOT EXISTS "+c.state.quoted+" (id integer PRIMARY KEY, supersedes bigint NOT NULL)",
			fmt.Sprintf("INSERT INTO %[1]s SELECT 1, 0 FROM (SELECT COUNT(*) AS n FROM %[1]s) AS found WHERE n = 0", c.state.quoted))
	}
	if err == nil && s.unrecorded {
		err = c.change(ctx, c.swapSupersedes(0, s.supersedes))
	}
	if err == nil && s.table == open && s.position == 0 && s.supersedes != 0 { // keelson's data was dropped after an export
		err = c.change(ctx, c.swapSupersedes(s.supersedes, 0))
	}
	if err == nil && s.table == missing {
		err = c.create(ctx)
	}
	if err != nil {
		return s, err
	}
	return c.look(ctx)
}

func (c *connection) setSupersedes(position int64) string {
	return fmt.Sprintf("UPDATE %s SET supersedes = %d", c.state.quoted, position)
}

func (c *connection) swapSupersedes(from, to int64) string {
	return fmt.Sprintf("%s WHERE supersedes = %d", c.setSupersedes(to), from)
}

// Take implements Endpoint.
func (e shared) Take(ctx context.Context, log *logrus.Entry, restore Restore) (url, dir string, err error) {
	c, err := e.server.connect(ctx, true)
	if err != nil {
		return "", "", err
	}
	defer func() { err = errors.Join(err, c.db.Close()) }()
	if c.hiding != "" {
		log.Warn(c.hidden())
	}
	s, err := c.lookForLosses(ctx)
	switch found := s.situation(); {
	case err != nil:
	case s.table == missing && c.stray != nil:
		err = c.stray
	case found == tableLost, found == tableAlone: // the new table of prepare would be in the way of a restore
		err = c.refusal(found, s)
	default:
		s, err = c.prepare(ctx)
	}
	switch {
	case err != nil:
	case s.kineIsCurrent():
		err = c.importTable(ctx, log, restore, s.position)
	case s.table == open:
		err = c.refusal(conflict, s)
	case s.position == 0:
		err = c.refusal(dataLost, s)
	default:
		err = c.seed(ctx)
	}
	if err == nil && s.supersedes != superseded {
		err = c.change(ctx, c.swapSupersedes(s.supersedes, superseded))
	}
	return c.datastore, "", err
}

var errOvertaken = errors.New("another replica has taken over meanwhile")

// importTable imports the table if keelson's log is still at position. The import locks the
// head of the log, so other replicas wait here, and then find that it has moved.
func (c *connection) importTable(ctx context.Context, log *logrus.Entry, restore Restore, position int64) error {
	place, err := registry.Place(c.datastore, "")
	if err != nil {
		return err
	}
	if restored, err := c.restore(ctx, restore, place); restored || err != nil {
		return err
	}
	target, err := place.Target(&driver.Config{Logger: log}, position > 0)
	if err != nil {
		return err
	}
	var previous mvcc.State
	if position > 0 {
		if previous, err = stateOf(place.Source(ctx, driver.SourceOptions{Logger: log, Retired: true})); err != nil {
			return fmt.Errorf("read the users and roles of keelson's old data (to start without them, remove that data as in docs/kine.md): %w", err)
		}
	}
	im, err := target.Begin(ctx)
	if errors.Is(err, datalog.ErrExists) {
		return errOvertaken
	} else if err != nil {
		return err
	}
	if base, _ := im.Base(); int64(base) != position {
		return errors.Join(errOvertaken, im.Abort())
	}
	return importer{&c.table, c.source, c.options, log}.run(ctx, im, previous)
}

// Confirm implements Endpoint.
func (e shared) Confirm(ctx context.Context) error {
	c, err := e.server.connect(ctx, false)
	if err != nil {
		return err
	}
	s, err := c.look(ctx)
	if err == nil && (s.table != fenced || s.supersedes != superseded) {
		err = refusef("a restore or an export has handed the data back to kine while this server started")
	}
	return errors.Join(err, c.db.Close())
}

// HandBack implements Endpoint.
func (e shared) HandBack(ctx context.Context, log *logrus.Entry, opt Export) (said string, err error) {
	c, err := e.server.connect(ctx, opt.Source != nil && !opt.DryRun)
	if missing, ok := errors.AsType[noDatabaseError](err); ok && opt.Source != nil { // the export would create it
		return (&table{sql: missing.sql}).dryRun(ctx, opt.Source, opt)
	}
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, c.db.Close()) }()
	if c.hiding != "" {
		return "", refusef("%s", c.hidden())
	}
	look := c.lookForLosses
	if opt.Source != nil { // it replaces whatever is there
		look = c.look
	}
	s, err := look(ctx)
	if err == nil {
		err = c.checkViews(ctx)
	}
	if err != nil {
		return "", err
	}
	switch do, said, err := planHandBack(s.situation(), opt); do {
	case report:
		return said, err
	case refuse:
		return "", c.refusal(s.situation(), s)
	case unfence:
		return said, c.release(ctx, log, s.position, false)
	default:
		return c.export(ctx, log, s, opt)
	}
}

func (c *connection) export(ctx context.Context, log *logrus.Entry, s status, opt Export) (said string, err error) {
	if s.table == open {
		if err := c.checkKineStopped(ctx); err != nil {
			return "", err
		}
	}
	src := opt.Source
	var revision int64 // of keelson's data, if another source replaces it
	if s.position > 0 {
		own, err := c.openIdle(ctx, log)
		if err != nil {
			return "", err
		}
		defer func() { _ = own.Close() }() // it was only read
		if src == nil {
			src = own
		} else {
			revision = own.State().Revision
		}
	}
	if opt.DryRun {
		return c.dryRun(ctx, src, opt)
	}
	if _, err := c.prepare(ctx); err != nil {
		return "", err
	}
	if s.table == open {
		if err := c.fence(ctx); err != nil {
			return "", err
		}
	}
	if said, err = c.fill(ctx, src, revision, opt); err != nil {
		if s.table == open && errors.Is(err, ErrRefused) {
			err = errors.Join(err, c.unfence(ctx))
		} else if s.table == open { // on MySQL, the engine of the table may be unable to roll back
			err = fmt.Errorf("%w; kine is locked out until an export succeeds", err)
		}
		return "", err
	}
	undo := s.position > 0 && !s.kineIsCurrent() && (opt.Source == nil || s.table != open) // keelson's data is current
	// Only after the commit: on MySQL, the engine of stateTable may be unable to roll back.
	if err := c.change(ctx, c.setSupersedes(s.position)); err != nil {
		return "", c.abandon(ctx, s.position, undo, fmt.Errorf("write the table %s: %w", stateTable, err))
	}
	return said, c.release(ctx, log, s.position, undo)
}

// abandon adds the outcome to the cause of an export's failure. With undo, it makes keelson's log
// at position current again, or the next start would replace it with the exported rows.
//
// Invariant: the export has not seen the table unfenced, so kine has not written.
func (c *connection) abandon(ctx context.Context, position int64, undo bool, cause error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), watchTimeout)
	defer cancel()
	if s, err := c.look(ctx); !undo || err != nil || s.table != fenced || s.position != position {
		return advice.Hint(cause, unfinished)
	}
	unretire := fmt.Sprintf("UPDATE %s SET fence = %s WHERE %s AND position = %d", c.head.quoted, sqllog.Unretired, c.headRow, position)
	if err := c.change(ctx, unretire, c.swapSupersedes(position, superseded)); err != nil {
		return advice.Hint(errors.Join(cause, err), unfinished)
	}
	return fmt.Errorf("%w; keelson's data is still current, and kine is still locked out", cause)
}

// checkKineStopped fails if kine uses the open table: it would not notice that its rows are replaced.
func (c *connection) checkKineStopped(ctx context.Context) error {
	c.db.SetMaxIdleConns(0) // else our own session would count
	defer c.db.SetMaxIdleConns(1)
	options := c.options
	options.WhileRunning = false
	src, err := kine.OpenURL(ctx, c.source, options)
	for tries := 1; errors.Is(err, kine.ErrRunning) && tries < 5; tries++ { // a busy server ends closed sessions late
		src, err = kine.OpenURL(ctx, c.source, options)
	}
	if errors.Is(err, snapshot.ErrInvalid) { // nobody is using it, and it is about to be replaced
		return nil
	} else if err != nil {
		return err
	}
	return src.Close()
}

// openIdle returns keelson's data, unless a server uses it.
func (c *connection) openIdle(ctx context.Context, log *logrus.Entry) (snapshot.Source, error) {
	place, err := registry.Place(c.datastore, "")
	if err != nil {
		return nil, err
	}
	src, err := place.Source(ctx, driver.SourceOptions{Logger: log, Retired: true})
	if err == nil && src.State().InUse {
		return nil, errors.Join(errors.New("keelson is running on this database, or was killed a few seconds ago: stop every replica first"), src.Close())
	}
	return src, err
}

// release retires keelson's log, which stops replicas that the export cannot see, and unfences
// the table, which supersedes position. If a keelson has started or written meanwhile, it fences
// the table again. One that starts later fails in Confirm. undo is for abandon.
func (c *connection) release(ctx context.Context, log *logrus.Entry, position int64, undo bool) error {
	if position > 0 {
		retire := fmt.Sprintf("UPDATE %s SET fence = fence | %d WHERE %s AND position = %d", c.head.quoted, int64(sqllog.Retired), c.headRow, position)
		if err := c.change(ctx, retire); err != nil {
			return c.abandon(ctx, position, undo, fmt.Errorf("mark keelson's data as stale: %w", err))
		}
	}
	if err := c.unfence(ctx); err != nil {
		return c.abandon(ctx, position, undo, err)
	}
	var err error
	if position > 0 {
		_, err = stateOf(c.openIdle(ctx, log))
	}
	if err == nil {
		var now status
		if now, err = c.look(ctx); err == nil && (now.position != position || now.table != open) {
			err = errors.New("keelson has run on this database during the export: stop every replica, and export again")
		}
	}
	if err != nil {
		ctx := context.WithoutCancel(ctx)
		if state, _ := c.table.state(ctx); state != fenced { // fence reports a failure
			err = errors.Join(err, c.fence(ctx))
		}
		return advice.Hint(err, unfinished)
	}
	return nil
}

// Close implements Endpoint.
func (shared) Close() error { return nil }
