package postgres

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/pkg/check"
	"github.com/keelson-io/keelson/pkg/drivers/postgres/libpq"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

const (
	selectStored = `SELECT seq, position, revision, header, key, batch, value FROM keelson.log
		WHERE seq >= $1 ORDER BY seq LIMIT $2`
	// setIndexOnly makes the server read rows one by one in the order of the index, so
	// that a damaged page costs only the rows on it. Without an index the planner would
	// find such a query so expensive that it compiles it; jit=off prevents this.
	setIndexOnly = `SELECT set_config('enable_seqscan', 'off', true), set_config('enable_bitmapscan', 'off', true),
		set_config('enable_sort', 'off', true), set_config('jit', 'off', true)`

	selectNewest = "SELECT coalesce(max(seq), 0) FROM keelson.log"
)

// Inspector shows the rows of a schema, whether they are right or wrong, to code that
// looks for damage. It sees one state of the data, while instances may run, and changes
// nothing. It is used by one goroutine.
type Inspector struct {
	log  *Log // has no pool
	conn *pgx.Conn
	tx   pgx.Tx
}

// Inspect opens an Inspector. The errors are ErrURL, ErrNewer, ErrNoSchema, or the
// database's.
func Inspect(ctx context.Context, url string) (*Inspector, error) {
	set, err := parseURL(url)
	if err != nil {
		return nil, err
	}
	set.pool.ConnConfig.ValidateConnect = nil // a standby is good enough
	in := &Inspector{log: newLog(set, Options{})}
	if in.conn, err = set.connect(ctx); err != nil {
		return nil, fmt.Errorf("inspect %s: %w", set, err)
	}
	if err := in.begin(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("inspect %s: %w", set, err), in.Close())
	}
	return in, nil
}

func (in *Inspector) begin(ctx context.Context) (err error) {
	in.tx, err = in.conn.BeginTx(ctx, snapshotTx)
	if err != nil {
		return err
	}
	if !isCockroach(in.conn) {
		for _, set := range []string{libpq.SetPatience, setIndexOnly} {
			if _, err := in.tx.Exec(ctx, set); err != nil {
				return err
			}
		}
	}
	version, err := in.log.version(ctx, in.tx)
	if err != nil {
		return err
	}
	if version <= 0 {
		return ErrNoSchema
	}
	return nil
}

// Newest returns the seq of the last row; 0 if there is none.
func (in *Inspector) Newest(ctx context.Context) (newest int64, err error) {
	err = in.try(ctx, func(tx pgx.Tx) error {
		return tx.QueryRow(ctx, inSchema(selectNewest, in.log.set.schema)).Scan(&newest)
	})
	return newest, err
}

// Counters returns the rows of head and kept. The error is pgx.ErrNoRows if one of them
// is missing.
func (in *Inspector) Counters(ctx context.Context) (c sharedlog.Counters, err error) {
	err = in.try(ctx, func(pgx.Tx) (err error) {
		c, err = in.log.core.Counters(ctx, conn{in.conn, in.log})
		return err
	})
	return c, err
}

// Rows implements check.Source.
func (in *Inspector) Rows(ctx context.Context, from int64, limit int, fn func(*check.Row)) error {
	return in.try(ctx, func(tx pgx.Tx) error {
		rows, err := tx.Query(ctx, inSchema(selectStored, in.log.set.schema), from, limit)
		if err != nil {
			return err
		}
		defer rows.Close()
		for rows.Next() {
			r := check.Row{Position: new(int64)}
			if err := rows.Scan(&r.Seq, r.Position, &r.Revision, &r.Header, &r.Key, &r.Batch, &r.Value); err != nil {
				return err
			}
			fn(&r)
		}
		return rows.Err()
	})
}

// try runs fn in a savepoint, so that an error of fn does not end the transaction.
func (in *Inspector) try(ctx context.Context, fn func(pgx.Tx) error) error {
	return pgx.BeginFunc(ctx, in.tx, fn)
}

// Damage implements check.Source: it reports whether err says that the database cannot
// read its stored data.
func (in *Inspector) Damage(err error) bool {
	e := serverError(err)
	return e != nil && strings.HasPrefix(e.Code, classDamage) || errors.Is(err, eventlog.ErrCorrupt)
}

// Close ends the transaction.
func (in *Inspector) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), pingTimeout)
	defer cancel()
	return in.conn.Close(ctx)
}
