package mysql

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// Concurrent DDL through different nodes can deadlock a Galera Cluster's appliers, which stops
// every user of the cluster. GET_LOCK is local to a node, so the lock is row 2 of
// keelson_version. Its holder changes the value before each statement; a value that stays
// the same for schemaLockExpiry belongs to an instance that has died. No clocks are compared.
const (
	insertLock = "INSERT IGNORE INTO keelson_version VALUES (2, ?)"
	selectLock = "SELECT COALESCE(MAX(version), 0) FROM keelson_version WHERE id = 2"
	renewLock  = "UPDATE keelson_version SET version = ? WHERE id = 2 AND version IN (?, ?)"
	deleteLock = "DELETE FROM keelson_version WHERE id = 2 AND version = ?"

	schemaLockExpiry = 2 * sqllog.DefaultTimeout
	schemaLockPoll   = 100 * time.Millisecond
)

var errSchemaLockLost = errors.New("another instance has taken over creating the tables")

// schemaLock is the right to run DDL.
type schemaLock struct {
	l     *Log
	token int32
}

// exec runs a statement that is safe to repeat.
func (l *Log) exec(ctx context.Context, statement string, args ...any) error {
	return l.try(ctx, func(ctx context.Context, c *sql.Conn) error { return conn{c, l}.Exec(ctx, statement, args...) })
}

// withSchemaLock runs fn with the lock, and again if another instance has taken it meanwhile.
func (l *Log) withSchemaLock(ctx context.Context, fn func(*schemaLock) error) error {
	for {
		lock, err := l.lockSchema(ctx)
		if err != nil {
			return fmt.Errorf("lock the tables: %w", err)
		}
		err = fn(lock)
		_ = l.exec(context.WithoutCancel(ctx), deleteLock, lock.token) // else the lock expires
		if !errors.Is(err, errSchemaLockLost) {
			return err
		}
	}
}

// lockSchema waits for the lock.
func (l *Log) lockSchema(ctx context.Context) (*schemaLock, error) {
	lock := &schemaLock{l: l, token: 1 + rand.Int32N(1<<30)}
	var holder, previous int32
	var since time.Time
	for {
		err := l.try(ctx, func(ctx context.Context, my *sql.Conn) error {
			c := conn{my, l}
			err := c.QueryRow(ctx, selectLock).Scan(&holder)
			if isCode(err, codeNoTable) {
				err = c.Exec(ctx, createVersion)
			}
			if err != nil || holder != 0 {
				return err
			}
			if err := c.Exec(ctx, insertLock, lock.token); err != nil {
				return err
			}
			return c.QueryRow(ctx, selectLock).Scan(&holder)
		})
		switch {
		case err != nil || holder == lock.token:
			return lock, err
		case holder != previous:
			previous, since = holder, time.Now()
		case time.Since(since) > schemaLockExpiry:
			if err := l.exec(ctx, deleteLock, holder); err != nil {
				return nil, err
			}
		}
		if !jobs.Sleep(ctx, schemaLockPoll) {
			return nil, ctx.Err()
		}
	}
}

// run renews the lock, and then calls fn like Log.try.
func (s *schemaLock) run(ctx context.Context, fn func(context.Context, *sql.Conn) error) error {
	var held bool
	if err := s.l.try(ctx, func(ctx context.Context, c *sql.Conn) (err error) {
		held, err = conn{c, s.l}.update(ctx, renewLock, s.token+1, s.token, s.token+1)
		return err
	}); err != nil {
		return err
	}
	if !held {
		return errSchemaLockLost
	}
	s.token++
	return s.l.try(ctx, fn)
}

func (s *schemaLock) exec(ctx context.Context, statement string, args ...any) error {
	return s.run(ctx, func(ctx context.Context, c *sql.Conn) error { return conn{c, s.l}.Exec(ctx, statement, args...) })
}
