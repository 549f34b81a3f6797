package mysql

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

const (
	selectRows   = "SELECT seq, position, revision, header, `key`, batch, value FROM keelson_log WHERE seq >= GREATEST(?, 1) ORDER BY seq LIMIT ?"
	selectNewest = "SELECT COALESCE(MAX(seq), 0) FROM keelson_log"

	// selectAppended also asks the head, which may be the only row that a dump has loaded.
	selectAppended = "SELECT GREATEST((" + selectNewest + "), COALESCE((SELECT newest FROM keelson_log WHERE seq = 0), 0))"
)

// errNoVersion: a dump has keelson_version last, so an interrupted restore lacks it.
var errNoVersion = errors.New("mysql: keelson_log has records, but the table keelson_version is missing or empty, as after an incomplete restore of a dump: " +
	sqllog.ReloadAdvice)

// Inspector shows the rows of a database, whether they are right or wrong, to code that
// looks for damage. It sees one state of the data, while instances may run. It changes
// nothing, so a user who may only SELECT is enough, and so is a replica. It is used by
// one goroutine.
type Inspector struct {
	*inspector
	log *Log
}

type inspector = sqllog.Inspector

// Inspect opens an Inspector. The errors are ErrURL, ErrNewer, ErrNoData, or the
// database's.
func Inspect(ctx context.Context, url string, logger *logrus.Entry) (*Inspector, error) {
	c, err := openSnapshot(ctx, url, logger)
	if err != nil {
		return nil, err
	}
	return &Inspector{c.l.core.Inspect(c, c.closeLog), c.l}, nil
}

// openSnapshot begins a snapshot of existing data, which closeLog ends.
func openSnapshot(ctx context.Context, url string, logger *logrus.Entry) (conn, error) {
	set, err := parseURL(url)
	if err != nil {
		return conn{}, err
	}
	l := newLog(set, Options{Logger: logger})
	l.connector.selector.Replicas, l.connector.create = true, false
	c, err := l.beginSnapshot(ctx, sqllog.ReadOnly)
	if err == nil {
		var current int
		if current, err = version(ctx, c.my); current > 0 {
			// Other errors are damage, which the caller finds.
			if _, err = l.checkMark(ctx, c.my, false); !errors.Is(err, errUnfinished) {
				return c, nil
			}
		}
		if err == nil {
			err = checkUnused(ctx, c.my)
		}
		c.close()
	}
	if err == nil || isCode(err, codeNoDatabase) {
		err = ErrNoData
	}
	return conn{}, errors.Join(fmt.Errorf("inspect %s: %w", set, classify(err)), l.Close())
}

// checkUnused ends a snapshot in which the database has no version, and fails if it has a part of a dump.
func checkUnused(ctx context.Context, c *sql.Conn) error {
	if err := checkNoRecords(ctx, c); err != nil {
		return err
	}
	// The list of tables is always current. Beside a first start, the snapshot would show those tables without their head.
	if _, err := c.ExecContext(ctx, "ROLLBACK"); err != nil {
		return err
	}
	return checkWholeCopy(ctx, c)
}

// checkNoRecords returns errNoVersion if a database without a version has records.
func checkNoRecords(ctx context.Context, c *sql.Conn) error {
	var newest int64
	err := c.QueryRowContext(ctx, selectAppended).Scan(&newest)
	switch {
	case isCode(err, codeNoTable):
		return nil
	case newest > 0:
		return errNoVersion
	}
	return err
}

func (c conn) closeLog() error {
	c.close()
	return c.l.Close()
}
