package sqlite

import (
	"context"

	"github.com/keelson-io/keelson/internal/eventlog/clusterid"
)

// The table cluster has the cluster ID in at most one row. It is not a migration: a file
// without it is from a release that stored no ID, and those releases ignore the table.
// The row has no checksum, so a flipped bit can change the ID unnoticed. No key is affected.
const (
	createCluster   = "CREATE TABLE IF NOT EXISTS cluster (id INTEGER PRIMARY KEY CHECK (id = 1), cluster_id TEXT NOT NULL);"
	hasCluster      = "SELECT count(*) FROM sqlite_schema WHERE name = 'cluster'"
	selectClusterID = "SELECT cluster_id FROM cluster"
	updateClusterID = "INSERT OR REPLACE INTO cluster VALUES (1, ?)"
)

// ClusterID returns the cluster ID that is stored with the data. If the data is new and has
// none yet, it stores and returns initial, which may be 0. For data of a release that stored
// no ID it returns 0.
func (l *Log) ClusterID(ctx context.Context, initial uint64) (uint64, error) {
	if err := l.acquire(ctx); err != nil {
		return 0, err
	}
	defer l.release()
	id, slot, err := l.readClusterID()
	if err != nil || id != 0 || !slot || initial == 0 {
		return id, l.diagnose(err)
	}
	return initial, l.setClusterID(initial)
}

// SetClusterID replaces the stored cluster ID. It is as durable as a batch.
func (l *Log) SetClusterID(ctx context.Context, id uint64) error {
	if err := l.acquire(ctx); err != nil {
		return err
	}
	defer l.release()
	return l.setClusterID(id)
}

// setClusterID is SetClusterID for the holder of the token.
func (l *Log) setClusterID(id uint64) error {
	return l.retryOnFull(0, func() error {
		return l.transact(func(func() bool) error { return writeClusterID(l.writer.conn, id) })
	})
}

// readClusterID returns the stored ID or 0, and whether the file has the table. The caller
// holds the token.
func (l *Log) readClusterID() (id uint64, slot bool, err error) {
	if n, err := l.writer.int(hasCluster); err != nil || n == 0 {
		return 0, false, err
	}
	err = l.writer.query(func(r row) error {
		text, _ := r[0].(string)
		var damage error
		if id, damage = clusterid.Parse(text); damage != nil { // no reason to withhold the data
			l.logger.WithError(damage).Warn("clients may see a different cluster ID")
		}
		return nil
	}, selectClusterID)
	return id, true, err
}

// ClusterID returns the stored cluster ID, or 0 if there is none or it cannot be read.
func (in *Inspector) ClusterID() (id uint64) {
	_ = in.conn.query(func(r row) (err error) { // Integrity reports damage
		text, _ := r[0].(string)
		id, err = clusterid.Parse(text)
		return err
	}, selectClusterID)
	return id
}

func writeClusterID(c *conn, id uint64) error {
	if err := c.exec(createCluster); err != nil {
		return err
	}
	return c.exec(updateClusterID, clusterid.Format(id))
}
