package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/keelson-io/keelson/internal/clusterid"
)

// The cluster ID is a column of the table name, so existing grants cover it. It is empty
// until the first server sets it. It is not a migration: a schema without it is from a
// release that stored no ID, and those releases ignore the column.
const (
	addClusterID    = "ALTER TABLE keelson.name ADD COLUMN cluster_id text NOT NULL DEFAULT ''"
	selectClusterID = "SELECT to_jsonb(n) ->> 'cluster_id' FROM keelson.name n WHERE id = 1" // NULL without the column
	updateClusterID = "UPDATE keelson.name SET cluster_id = $1 WHERE id = 1"
	firstClusterID  = "UPDATE keelson.name SET cluster_id = coalesce(nullif(cluster_id, ''), $1) WHERE id = 1 RETURNING cluster_id"
)

// clusterID returns the cluster ID of the data. New data gets initial, unless another
// instance is faster.
func (l *Log) clusterID(ctx context.Context, initial uint64) (uint64, error) {
	var text *string
	err := l.tryCommit(ctx, func(ctx context.Context, c *pgx.Conn) error {
		err := c.QueryRow(ctx, l.qualify(selectClusterID)).Scan(&text)
		if err != nil || text == nil || *text != "" {
			return err
		}
		return c.QueryRow(ctx, l.qualify(firstClusterID), clusterid.Format(initial)).Scan(&text)
	})
	if err != nil || text == nil {
		return clusterid.Legacy, err
	}
	return clusterid.Parse(*text)
}

func (im *importTx) SetClusterID(ctx context.Context, id string) error {
	var text *string
	err := im.QueryRow(ctx, selectClusterID).Scan(&text)
	if err == nil && text == nil {
		err = im.Exec(ctx, addClusterID)
	}
	if err != nil {
		return err
	}
	return im.Exec(ctx, updateClusterID, id)
}
