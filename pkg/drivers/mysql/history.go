package mysql

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// No statement can exceed max_allowed_packet, and a dump doubles a blob's size. A blob that would
// not fit is stored in the rows NAME#0000, NAME#0001 and so on, which older releases ignore.
const (
	historyOrigin = "(SELECT name FROM keelson_name WHERE id = 1)"
	insertBlob    = "INSERT IGNORE INTO keelson_history SELECT ?, name, ? FROM keelson_name WHERE id = 1"
	selectParts   = "SELECT data FROM keelson_history WHERE name > CONCAT(?, '#') AND name < CONCAT(?, '$') ORDER BY name"

	// statementOverhead is more than the text of a statement without its values.
	statementOverhead = 4096
)

var historySQL = sqllog.HistorySQL{
	Exists: "SELECT COUNT(*) FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = 'keelson_history'",
	Create: "CREATE TABLE IF NOT EXISTS keelson_history (name VARBINARY(128) NOT NULL PRIMARY KEY, origin VARBINARY(64) NOT NULL, data LONGBLOB NOT NULL) ENGINE=InnoDB",
	Clear:  "DELETE FROM keelson_history WHERE origin <> " + historyOrigin,
	List:   "SELECT SUBSTRING_INDEX(name, '#', 1), SUM(OCTET_LENGTH(data)) FROM keelson_history WHERE origin = " + historyOrigin + " GROUP BY 1",
	Delete: "DELETE h FROM keelson_history h JOIN (SELECT CAST(? AS BINARY) AS name) b ON h.name >= b.name AND h.name < CONCAT(b.name, '$')",
}

var historyReadSQL = sqllog.HistoryReadSQL{
	Exists: historySQL.Exists,
	List:   historySQL.List,
	Get:    "SELECT data FROM keelson_history WHERE name = ?",
	Slice:  "SELECT SUBSTRING(data, ?, ?) FROM keelson_history WHERE name = ?",
	Head:   "SELECT revision FROM keelson_log WHERE seq = 0",
	Lock:   "DO GET_LOCK(CONCAT('keelson_history/', LEFT(DATABASE(), 40)), 60)",
	Unlock: "DO RELEASE_ALL_LOCKS()",
}

func (l *Log) createOptional(ctx context.Context, c *sql.Conn) error {
	l.core.CreateOptional(ctx, conn{c, l}, historySQL.Exists, historySQL.Create)
	l.core.CreateOptional(ctx, conn{c, l}, selectStatusTable, rosterSQL.Create)
	return nil
}

// history joins the parts of the blobs that exceed the server's packet limit.
type history struct {
	*sqllog.HistoryReader
	*sqllog.HistoryWriter
}

var _ archive.Blobs = history{}

func (h history) with(ctx context.Context, standby bool, fn func(*sql.Conn) error) error {
	db, err := h.HistoryReader.Open(standby)
	if err != nil {
		return err
	}
	defer db.Close()
	c, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	return fn(c)
}

// List implements archive.Blobs. information_schema omits a table on which the user has no
// privilege, so only a query shows that there is no history.
func (h history) List(ctx context.Context) (map[string]int64, error) {
	sizes, err := h.HistoryReader.List(ctx)
	if err != nil || len(sizes) > 0 {
		return sizes, err
	}
	err = h.with(ctx, true, func(c *sql.Conn) error { return conn{my: c}.Exec(ctx, "SELECT 1 FROM keelson_history LIMIT 0") })
	if err == nil || isCode(err, codeNoTable) || isCode(err, codeNoDatabase) {
		return sizes, nil
	}
	if isCode(err, codeTableDenied) {
		err = fmt.Errorf("%w: grant this user's privileges on the whole database", err)
	}
	return nil, err
}

func (c conn) InsertBlob(ctx context.Context, name string, data []byte) error {
	maxPacket := c.maxPacket()
	if 2*len(data)+statementOverhead <= maxPacket {
		return c.Exec(ctx, insertBlob, name, data)
	}
	for i, part := range slices.Collect(slices.Chunk(data, max(maxPacket/2-statementOverhead, statementOverhead))) {
		inserted, err := c.update(ctx, insertBlob, fmt.Sprintf("%s#%04x", name, i), part)
		if !inserted { // the name is already stored
			return err
		}
	}
	return nil
}

// Get implements archive.Blobs.
func (h history) Get(ctx context.Context, name string) ([]byte, error) {
	data, err := h.HistoryReader.Get(ctx, name)
	if !errors.Is(err, archive.ErrDropped) {
		return data, err
	}
	read := func(c *sql.Conn) error {
		var part sql.RawBytes
		data = nil
		return conn{my: c}.Each(ctx, selectParts, []any{name, name}, []any{&part}, func() error {
			data = append(data, part...)
			return nil
		})
	}
	if err := h.with(ctx, false, read); err != nil && h.with(ctx, true, read) != nil {
		return nil, err
	}
	if data == nil {
		return nil, archive.ErrDropped
	}
	return data, nil
}
