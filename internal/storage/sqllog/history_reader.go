package sqllog

import (
	"context"
	"database/sql"
	"errors"
	"math"
	"time"

	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/storage/sqllog/heartbeat"
)

// HistoryReader reads the history of a database, which a table there keeps for all servers. The reads of a question share
// a connection: see sharedConn. history.go changes the history.
//
// Segments belong to the name of the data, which each import changes.
type HistoryReader struct {
	// Open returns a pool without connections. With standby, a server that only reads is
	// good enough.
	Open func(standby bool) (*sql.DB, error)

	SQL HistoryReadSQL

	reader sharedConn
}

// HistoryReadSQL are the statements of a HistoryReader.
type HistoryReadSQL struct {
	Exists string // 1 if there is the table, else 0
	List   string // the names and sizes
	Get    string // what is in a name
	Head   string // the newest revision of the data
	Lock   string // waits until no other server has the lock, in a transaction
	Unlock string // gives the lock back; empty if the end of the transaction does

	// TryLock, if set, follows a Lock that only prepares the transaction. It takes the lock
	// without waiting, and returns whether it did. Waiters would occupy a pooler's connections.
	TryLock string

	Slice string // a part of what is in a name: the position from 1, the length, and the name

	// Slices, if set, is Slice for three arrays. It returns a row for each part, in order, with NULL if the name is gone.
	Slices string
}

// lockTimeout is how long a server waits while another one keeps what a compaction frees.
const lockTimeout = time.Minute

func (h *HistoryReader) with(standby bool, fn func(*sql.DB) error) error {
	db, err := h.Open(standby)
	if err != nil {
		return err
	}
	return errors.Join(fn(db), db.Close())
}

// read is with for a call that changes nothing.
func (h *HistoryReader) read(ctx context.Context, fn func(*timedConn) error) error {
	err := h.withReader(fn)
	if err == nil || errors.Is(err, archive.ErrDropped) || ctx.Err() != nil {
		return err
	}
	if h.with(true, func(db *sql.DB) error { return fn(&timedConn{DB: db}) }) == nil {
		return nil
	}
	return err
}

func (h *HistoryReader) exists(ctx context.Context, db *sql.DB) (is bool, err error) {
	var n int
	err = db.QueryRowContext(ctx, h.SQL.Exists).Scan(&n)
	return n > 0, err
}

// List implements archive.Blobs.
func (h *HistoryReader) List(ctx context.Context) (sizes map[string]int64, err error) {
	err = h.read(ctx, func(db *timedConn) (err error) {
		sizes = make(map[string]int64)
		if !db.hasTable {
			if db.hasTable, err = h.exists(ctx, db.DB); err != nil || !db.hasTable {
				return err
			}
		}
		rows, err := db.QueryContext(ctx, h.SQL.List)
		if err != nil {
			return err
		}
		defer rows.Close()
		for rows.Next() {
			var name string
			var size int64
			if err := rows.Scan(&name, &size); err != nil {
				return err
			}
			sizes[name] = size
		}
		return rows.Err()
	})
	return sizes, err
}

// Get implements archive.Blobs.
func (h *HistoryReader) Get(ctx context.Context, name string) (data []byte, err error) {
	err = h.read(ctx, func(db *timedConn) error {
		err := db.QueryRowContext(ctx, h.SQL.Get, name).Scan(&data)
		if errors.Is(err, sql.ErrNoRows) {
			return archive.ErrDropped
		}
		return err
	})
	return data, err
}

// Revision returns the newest revision that any server has written, or may have without SQL.Head.
func (h *HistoryReader) Revision(ctx context.Context) (revision int64, err error) {
	if h.SQL.Head == "" {
		return math.MaxInt64, nil
	}
	err = h.with(false, func(db *sql.DB) error { return db.QueryRowContext(ctx, h.SQL.Head).Scan(&revision) })
	return revision, err
}

// Scarce implements archive.Blobs: the space of the database is not known.
func (*HistoryReader) Scarce() bool { return false }

// Lock implements archive.Blobs. Where the database has no such lock, servers may keep the
// same twice.
func (h *HistoryReader) Lock(ctx context.Context) (unlock func()) {
	h.reader.take().close() // a writer must not list a former primary
	db, err := h.Open(false)
	if err != nil {
		return func() {}
	}
	none := func() { _ = db.Close() }
	waiting, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	tx, err := h.beginLocked(waiting, db)
	if err != nil {
		return none
	}
	alive := heartbeat.Start(func(ctx context.Context) error {
		_, err := tx.ExecContext(ctx, heartbeat.Statement)
		return err
	})
	return func() {
		h.reader.take().close()
		alive.Stop()
		if h.SQL.Unlock != "" {
			_, _ = tx.Exec(h.SQL.Unlock)
		}
		_ = tx.Rollback()
		none()
	}
}

// beginLocked returns a transaction that outlives ctx. It has the lock unless ctx or a statement fails.
func (h *HistoryReader) beginLocked(ctx context.Context, db *sql.DB) (*sql.Tx, error) {
	for {
		tx, err := db.BeginTx(context.WithoutCancel(ctx), nil)
		if err != nil {
			return nil, err
		}
		locked := true
		if _, _ = tx.ExecContext(ctx, h.SQL.Lock); h.SQL.TryLock != "" {
			_ = tx.QueryRowContext(ctx, h.SQL.TryLock).Scan(&locked)
		}
		if locked {
			return tx, nil
		}
		if _ = tx.Rollback(); !pause(ctx, readerPollInterval) {
			return nil, ctx.Err()
		}
	}
}
