package mysql

import (
	"context"
	"database/sql"
	"errors"

	"github.com/keelson-io/keelson/internal/clusterid"
)

// The cluster ID is row 2 of keelson_name, so that an import can set it in its transaction.
// It is empty until the first server sets it. Tables without the row are from a release that
// stored no ID, and those releases ignore the row.
const (
	addClusterID    = "INSERT IGNORE INTO keelson_name VALUES (2, '')"
	selectClusterID = "SELECT name FROM keelson_name WHERE id = 2"
	updateClusterID = "REPLACE INTO keelson_name VALUES (2, ?)"
	firstClusterID  = "UPDATE keelson_name SET name = ? WHERE id = 2 AND name = ''"
)

// clusterID returns the cluster ID of the data. New data gets initial, unless another
// instance is faster.
func (l *Log) clusterID(ctx context.Context, initial uint64) (uint64, error) {
	var text string
	err := l.try(ctx, func(ctx context.Context, c *sql.Conn) error {
		err := c.QueryRowContext(ctx, selectClusterID).Scan(&text)
		if errors.Is(err, sql.ErrNoRows) {
			text, err = clusterid.Format(clusterid.Legacy), nil
		}
		if err != nil || text != "" {
			return err
		}
		if _, err := c.ExecContext(ctx, firstClusterID, clusterid.Format(initial)); err != nil {
			return err
		}
		return c.QueryRowContext(ctx, selectClusterID).Scan(&text)
	})
	if err != nil {
		return 0, err
	}
	return clusterid.Parse(text)
}
