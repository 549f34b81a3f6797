package sqlite

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net/url"

	modernc "modernc.org/sqlite"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// conn is one SQLite connection, used through database/sql/driver. The pool, the
// conversions and the reflection of database/sql would take more time than an insert. It
// serves one goroutine at a time; its owner holds it.
type conn struct {
	raw   driver.Conn
	stmts map[string]*stmt // by SQL text; prepared at first use
}

// row is one row of a result: int64, float64, string, []byte or nil. An empty blob is a
// nil []byte; NULL is an untyped nil.
type row = []driver.Value

// rowOf converts the result of a query for seq, header, key and, optionally, value and
// batch. A column that is not a blob becomes NULL.
func rowOf(r row) eventlog.Row {
	w := eventlog.Row{Header: blob(r[1]), Key: blob(r[2])}
	w.Seq, _ = r[0].(int64)
	if len(r) > 3 {
		w.Value = blob(r[3])
	}
	if len(r) > 4 {
		w.Batch = blob(r[4])
	}
	return w
}

// blob returns a column as bytes. An empty blob is not NULL.
func blob(v any) []byte {
	b, ok := v.([]byte)
	if ok && b == nil {
		return []byte{}
	}
	return b
}

// stmt is a prepared statement with its arguments, whose memory is reused.
type stmt struct {
	raw  driver.Stmt
	args []driver.NamedValue
}

// maxPath is the longest path that SQLite can open, less some bytes for the suffixes that
// it adds.
const maxPath = 500

// openConn opens the database file at path, which must exist, and runs the
// statements of setup.
func openConn(path string, setup ...string) (*conn, error) {
	return openMode("rw", path, setup...)
}

// openMode is openConn with SQLite's mode, rw or ro.
func openMode(mode, path string, setup ...string) (*conn, error) {
	raw, err := new(modernc.Driver).Open(uriOf(mode, path))
	if err != nil && len(path) > maxPath {
		err = fmt.Errorf("%w: the path has %d bytes, but SQLite supports about %d: use a shorter path", err, len(path), maxPath)
	}
	if err != nil {
		return nil, err
	}
	c := &conn{raw: raw, stmts: make(map[string]*stmt)}
	// On macOS only F_FULLFSYNC empties the disk's cache. Other systems ignore the pragma.
	for _, sql := range append([]string{"PRAGMA fullfsync=ON"}, setup...) {
		if err := c.exec(sql); err != nil {
			return nil, errors.Join(fmt.Errorf("%s: %w", sql, err), c.close())
		}
	}
	return c, nil
}

// uriOf returns the URI with which SQLite opens the database file at path.
func uriOf(mode, path string) string {
	uri := url.URL{Scheme: "file", Path: path, RawQuery: "mode=" + mode + "&_error_rc=1"}
	return uri.String()
}

func (c *conn) close() error {
	var errs []error
	for _, s := range c.stmts {
		errs = append(errs, s.raw.Close())
	}
	c.stmts = nil
	return errors.Join(append(errs, c.raw.Close())...)
}

// prepare returns the prepared statement of sql, with args as its arguments.
func (c *conn) prepare(sql string, args []any) (*stmt, error) {
	s := c.stmts[sql]
	if s == nil {
		raw, err := c.raw.Prepare(sql)
		if err != nil {
			return nil, err
		}
		s = &stmt{raw: raw}
		c.stmts[sql] = s
	}
	for len(s.args) < len(args) {
		s.args = append(s.args, driver.NamedValue{Ordinal: len(s.args) + 1})
	}
	s.args = s.args[:len(args)]
	for i, arg := range args {
		s.args[i].Value = arg
	}
	return s, nil
}

// exec runs sql, which is prepared once, with args: int64, string, []byte (nil is NULL)
// or nil.
func (c *conn) exec(sql string, args ...any) error {
	_, err := c.execChanges(sql, args...)
	return err
}

// execChanges is exec that returns the number of changed rows.
func (c *conn) execChanges(sql string, args ...any) (int64, error) {
	s, err := c.prepare(sql, args)
	if err != nil {
		return 0, err
	}
	// The driver has both interfaces; a context without Done costs nothing.
	res, err := s.raw.(driver.StmtExecContext).ExecContext(context.Background(), s.args)
	if err != nil {
		return 0, err
	}
	return res.RowsAffected()
}

// query runs sql, which is prepared once, and calls fn for each row. fn may use the row
// until it returns, and may keep the blobs in it. An error of fn ends the query and is
// returned.
func (c *conn) query(fn func(row) error, sql string, args ...any) error {
	return c.queryContext(context.Background(), fn, sql, args...)
}

// queryContext is query, until ctx ends.
func (c *conn) queryContext(ctx context.Context, fn func(row) error, sql string, args ...any) (err error) {
	s, err := c.prepare(sql, args)
	if err != nil {
		return err
	}
	rows, err := s.raw.(driver.StmtQueryContext).QueryContext(ctx, s.args)
	if err != nil {
		return err
	}
	defer func() {
		if closeErr := rows.Close(); err == nil {
			err = closeErr
		}
	}()
	r := make(row, len(rows.Columns()))
	for {
		switch err := rows.Next(r); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
		if err := fn(r); err != nil {
			return err
		}
	}
}

// ints runs a query for integers. It has one row unless the file is damaged.
func (c *conn) ints(sql string, args ...any) (out []int64, err error) {
	err = c.query(func(r row) error {
		out = out[:0]
		for _, v := range r {
			n, _ := v.(int64) // NULL, such as max() of no rows, becomes 0
			out = append(out, n)
		}
		return nil
	}, sql, args...)
	if err == nil && len(out) == 0 {
		err = fmt.Errorf("%w: no row: %s", eventlog.ErrCorrupt, sql)
	}
	return out, err
}

// int is ints for a single integer.
func (c *conn) int(sql string, args ...any) (int64, error) {
	out, err := c.ints(sql, args...)
	if err != nil {
		return 0, err
	}
	return out[0], nil
}
