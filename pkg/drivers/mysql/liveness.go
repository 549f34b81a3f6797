package mysql

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"strconv"
	"time"

	"github.com/keelson-io/keelson/internal/storage/sqllog/heartbeat"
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

	selectHolder = "SELECT COALESCE(IS_USED_LOCK(" + holderLock + "), 0)"

	// selectSlowHolder is for MariaDB. Like SHOW PROCESSLIST, it sees only the sessions of the same account.
	selectSlowHolder = "SELECT ID FROM information_schema.PROCESSLIST WHERE ID = IS_USED_LOCK(" + holderLock + ")" +
		" AND (COMMAND = 'Sleep' OR STATE IN ('Writing to net', 'Sending to client')) AND TIME_MS > 1400"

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
		id, err := c.slowHolder(ctx)
		if err != nil {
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

// slowHolder returns the session that has the head's lock and has long waited for its client, or sql.ErrNoRows.
//
// MySQL would put information_schema.PROCESSLIST into a temporary table on disk. That costs about 20 fsyncs whenever
// the server runs out of temporary tablespaces, of which each such session keeps one.
func (c conn) slowHolder(ctx context.Context) (id int64, err error) {
	if serverOf(c.my).mariaDB {
		err = c.QueryRow(ctx, selectSlowHolder).Scan(&id)
		return id, err
	}
	if err := c.QueryRow(ctx, selectHolder).Scan(&id); err != nil || id == 0 {
		return 0, cmp.Or(err, sql.ErrNoRows)
	}
	return id, c.my.Raw(func(raw any) error {
		rows, err := session{raw.(*preparedConn)}.rows(ctx, "SHOW PROCESSLIST")
		for _, row := range rows {
			if row[0] == strconv.FormatInt(id, 10) && awaitsClient(row) {
				return nil
			}
		}
		return cmp.Or(err, sql.ErrNoRows)
	})
}

// awaitsClient judges a row of MySQL's SHOW PROCESSLIST, whose time reaches 2 after one to two seconds.
func awaitsClient(row []string) bool {
	command, state := row[4], row[6]
	seconds, _ := strconv.Atoi(row[5])
	return seconds >= 2 && (command == "Sleep" || state == "Writing to net" || state == "Sending to client")
}
