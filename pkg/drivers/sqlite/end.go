package sqlite

import (
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
)

// checkEnd returns an ErrCorrupt if damage may hide the newest rows. A cluster node needs no
// such check: its Raft log replaces the rows, or shows that they are missing.
func (l *Log) checkEnd() error {
	if l.sync != SynchronousFull || l.pages.Root == 0 { // 0: only SQLite can read these pages
		return nil
	}
	wal, err := l.writer.ints("PRAGMA wal_checkpoint(NOOP)") // busy, frames, copied
	if err != nil || wal[1] != wal[2] {                      // the WAL has newer pages
		return err
	}
	return sqlitefile.CheckEnd(l.probe, l.pages.Root)
}

// NewestBatch returns the position and the ID of the newest batch that still has its first
// record. The position is 0 if there is none.
func (l *Log) NewestBatch() (at eventlog.Position, id eventlog.BatchID, err error) {
	<-l.writer.token
	defer l.release()
	err = l.writer.query(func(row row) error {
		stored := rowOf(row)
		first, err := stored.Loaded()
		if err != nil {
			return err
		}
		at = first.Position
		id, err = stored.BatchID()
		return err
	}, "SELECT seq, header, key, NULL, batch FROM log WHERE batch IS NOT NULL ORDER BY seq DESC LIMIT 1")
	return at, id, classify(err)
}
