package mysql

import (
	"context"
	"database/sql"
	"errors"
	"strconv"
	"time"

	"github.com/keelson-io/keelson/internal/storage/heartbeat"
)

// silenceLimits let the server end the session of a dead client: between statements, in the
// middle of one, and while it sends a result. MySQL has no timeout for idle transactions
// only, and MariaDB's would not free named locks.
func silenceLimits() []variable {
	return []variable{
		{name: "wait_timeout", value: seconds(heartbeat.Limit())},
		{name: "net_read_timeout", value: seconds(heartbeat.Limit())},
		{name: "net_write_timeout", value: seconds(heartbeat.ReaderLimit())},
	}
}

func setWaitTimeout(limit time.Duration) string {
	return "SET SESSION wait_timeout = " + seconds(limit)
}

func seconds(d time.Duration) string { return strconv.Itoa(int(d / time.Second)) }

// No timeout ends a transfer that trickles, and only an administrator can see who has a row's lock. So the
// holder of the head also takes a named lock, which nobody waits for. Galera has no named locks.
const (
	holderLock   = "CONCAT('keelson/turn/', LEFT(SHA2(DATABASE(), 256), 32))"
	microseconds = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))"

	markHolder   = "SET @keelson_locked = IF(GET_LOCK(" + holderLock + ", 0), " + microseconds + ", 0)"
	unmarkHolder = "SELECT IF(RELEASE_LOCK(" + holderLock + "), @keelson_locked, 0), " + microseconds

	// selectSlowHolder sees only the sessions of the same account. MySQL's TIME reaches 2 after one to two seconds.
	selectSlowHolder = "SELECT ID FROM information_schema.PROCESSLIST WHERE ID = IS_USED_LOCK(" + holderLock + ")" +
		" AND (COMMAND = 'Sleep' OR STATE IN ('Writing to net', 'Sending to client')) AND (TIME >= 2 /*M! OR TIME_MS > 1400 */)"

	// killHolder ends a session only if it has the lock on the server that runs the statement; no session has the ID 0.
	// ProxySQL answers KILL with a plain number itself, and takes that for the ID of one of its own clients.
	killHolder = "KILL IF(IS_USED_LOCK(" + holderLock + ") = ?, ?, 0)"

	codeNoSession = 1094
)

// EndDeadSessions ends a session that has the head's lock and waits for its client. silenceLimits cover the others.
func (p pool) EndDeadSessions(ctx context.Context) (ids []int64, err error) {
	if p.l.holding.Load() { // this instance need not hurry unless another one waits
		return nil, nil
	}
	err = p.l.withOf(ctx, p.l.pool, func(my *sql.Conn) error {
		c := conn{my, p.l}
		if !c.pipelines() {
			return nil
		}
		var id int64
		if err := c.QueryRow(ctx, selectSlowHolder).Scan(&id); err != nil {
			return err
		}
		if err := c.Exec(ctx, killHolder, id, id); err != nil {
			return err
		}
		ids = append(ids, id)
		return nil
	})
	if errors.Is(err, sql.ErrNoRows) || isCode(err, codeNoSession) {
		return nil, nil
	}
	return ids, err
}
