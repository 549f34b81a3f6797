package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

const (
	selectRows = `SELECT seq, position, revision, header, key, batch, value FROM keelson.log
		WHERE seq >= $1 ORDER BY seq LIMIT $2`
	// setIndexOnly makes the server read rows one by one in the order of the index, so
	// that a damaged page costs only the rows on it, and stale statistics cannot make each
	// page of a scan sort the rest of the log.
	setIndexOnly = `SELECT set_config('enable_seqscan', 'off', true), set_config('enable_bitmapscan', 'off', true),
		set_config('enable_sort', 'off', true)`

	selectNewest = "SELECT coalesce(max(seq), 0) FROM keelson.log"
)

// Inspector shows the rows of a schema, whether they are right or wrong, to code that
// looks for damage. It sees one state of the data, while instances may run, and changes
// nothing. It is used by one goroutine. A hot standby may cancel its transaction after
// max_standby_streaming_delay.
type Inspector struct {
	*inspector
	log         *Log
	version     int // of the schema
	distributed bool
}

type inspector = sqllog.Inspector

const selectPartial = "SELECT count(*) >= 2 FROM pg_tables WHERE schemaname = $1 AND tablename IN ('log', 'head', 'kept', 'lessor')"

var errNoVersion = errors.New("postgres: the schema has keelson's tables, but the table version is missing, as after an incomplete restore of a dump: " +
	sqllog.ReloadAdvice)

// checkNoTables returns errNoVersion if a schema without a version has keelson's other tables.
func (l *Log) checkNoTables(ctx context.Context, q *pgx.Conn) error {
	var partial bool
	if err := q.QueryRow(ctx, ownMark+selectPartial, l.set.schema).Scan(&partial); err != nil || !partial {
		return err
	}
	return errNoVersion
}

// Inspect opens an Inspector. The errors are ErrURL, ErrNewer, ErrNoSchema, or the
// database's.
func Inspect(ctx context.Context, url string, logger *logrus.Entry) (*Inspector, error) {
	set, err := parseURL(url)
	if err != nil {
		return nil, err
	}
	set.allowStandby()
	l := newLog(set, Options{Logger: logger})
	c, err := set.connect(ctx)
	if err != nil {
		return nil, fmt.Errorf("inspect %s: %w", set, err)
	}
	version, err := l.beginInspection(ctx, c)
	if err != nil {
		disconnect(c)
		return nil, fmt.Errorf("inspect %s: %w", set, err)
	}
	l.warnOfSearchPath()
	return &Inspector{l.core.Inspect(conn{c, l}, func() error { disconnect(c); return nil }), l, version, isDistributed(c)}, nil
}

func (l *Log) beginInspection(ctx context.Context, c *pgx.Conn) (version int, err error) {
	err = l.beginSnapshot(ctx, c, sqllog.ReadOnly)
	if err == nil {
		err = l.checkKine(ctx, c, false)
	}
	if err != nil {
		return 0, err
	}
	if version, err = l.version(ctx, c); err != nil || version > 0 {
		return version, err
	}
	return 0, cmp.Or(l.checkNoTables(ctx, c), ErrNoSchema)
}
