package postgres

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/jackc/pgx/v5/stdlib"

	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/heartbeat"
)

const (
	selectHistoryTable = "SELECT CASE WHEN to_regclass('keelson.history') IS NULL THEN 0 ELSE 1 END"
	createHistoryTable = "CREATE TABLE IF NOT EXISTS keelson.history (name text PRIMARY KEY, origin text NOT NULL, data bytea NOT NULL)"
)

// clearHistory uses all columns, so that it fails on another program's table of this name.
const clearHistory = "DELETE FROM keelson.history WHERE origin <> (SELECT name FROM keelson.name WHERE id = 1) RETURNING name, data = ''::bytea"

const selectSlices = `SELECT (SELECT substr(h.data, p.start, p.length) FROM keelson.history h WHERE h.name = p.name)
	FROM unnest($1::int[], $2::int[], $3::text[]) WITH ORDINALITY AS p (start, length, name, n) ORDER BY p.n`

const insertBlob = "INSERT INTO keelson.history SELECT $1, name, $2 FROM keelson.name WHERE id = 1 ON CONFLICT DO NOTHING"

var historySQL = sqllog.HistorySQL{
	Exists: selectHistoryTable,
	Create: createHistoryTable,
	Clear:  clearHistory,
	List:   "SELECT name, octet_length(data) FROM keelson.history WHERE origin = (SELECT name FROM keelson.name WHERE id = 1)",
	Delete: "DELETE FROM keelson.history WHERE name = $1",
}

func (c conn) InsertBlob(ctx context.Context, name string, data []byte) error {
	return c.Exec(ctx, insertBlob, name, data)
}

type history struct {
	*sqllog.HistoryReader
	*sqllog.HistoryWriter
}

var _ archive.Blobs = history{}

// History implements driver.Offline.
func (p Place) History() archive.Blobs {
	set, err := parseURL(string(p))
	if err != nil {
		return nil // Open says why
	}
	anyHost, err := parseURL(string(p))
	if err != nil {
		return nil
	}
	anyHost.allowStandby()
	in := func(sql string) string { return ownMark + inSchema(sql, set.schema) }
	reader := &sqllog.HistoryReader{
		Open: func(standby bool) (*sql.DB, error) {
			set := set
			if standby {
				set = anyHost
			}
			config := set.pool.ConnConfig.Copy()
			return stdlib.OpenDB(*config, stdlib.OptionBeforeConnect(set.beforeConnect), stdlib.OptionAfterConnect(set.afterConnect)), nil
		},
		SQL: sqllog.HistoryReadSQL{
			Exists:  in(selectHistoryTable),
			List:    in(historySQL.List),
			Get:     in("SELECT data FROM keelson.history WHERE name = $1"),
			Slice:   in("SELECT substr(data, $1::int, $2::int) FROM keelson.history WHERE name = $3"),
			Slices:  in(selectSlices),
			Head:    in("SELECT revision FROM keelson.head"),
			Lock:    limitSilence(heartbeat.Limit()),
			TryLock: in(fmt.Sprintf("SELECT pg_try_advisory_xact_lock(%d)", advisoryLock("keelson/history/"+set.schema))),
		},
	}
	return history{reader, &sqllog.HistoryWriter{Open: func(ctx context.Context) (*sqllog.Log, error) {
		l, err := connect(ctx, Options{URL: string(p), Logger: sqllog.Quiet()}, nil)
		if err != nil {
			return nil, err
		}
		return l.core, nil
	}}}
}
