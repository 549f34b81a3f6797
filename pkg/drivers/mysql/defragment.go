package mysql

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
)

const (
	// selectMariaDB relies on a comment that only MariaDB executes. A proxy may report any
	// version string.
	selectMariaDB = "SELECT 0 /*M! + 1 */"

	// optimizeLog rebuilds the table online. It is for MariaDB only: since 8.0.27, MySQL's
	// online rebuild can lose rows while deleted rows are being purged (bugs 113812 and
	// 115511), which is the normal state after a compaction.
	optimizeLog = "OPTIMIZE LOCAL TABLE keelson_log"

	// showNoRebuild lists the settings with which optimizeLog reports success and frees nothing.
	showNoRebuild = "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('innodb_optimize_fulltext_only', 'innodb_defragment')"

	showPerTable = "SHOW GLOBAL VARIABLES LIKE 'innodb_file_per_table'"

	// copyLog names the algorithm in the statement, so that replicas use it too.
	copyLog = "ALTER TABLE keelson_log FORCE, ALGORITHM=COPY, LOCK=SHARED"

	// scanPause is the interval between checks for open Scans.
	scanPause = 50 * time.Millisecond
)

// Defragment implements eventlog.Log by rebuilding the table. On MariaDB, Appends wait only
// for a moment at the start and the end; on other servers they wait for the whole rebuild.
// Defragment waits for this instance's Scans. It fails while another transaction has the
// table open, for example for a backup, because Append would have to wait for that too.
func (l *Log) Defragment(ctx context.Context, _ eventlog.Cleanup) error {
	if err := l.core.Ready(ctx); err != nil {
		return err
	}
	for {
		for l.core.Scanning() {
			select {
			case <-time.After(scanPause):
			case <-l.Done():
				return eventlog.ErrClosed
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		err := l.withOf(ctx, l.unpooled, func(c *sql.Conn) error { return rebuild(ctx, conn{c, l}) })
		if err == nil {
			return l.core.MeasureSize(ctx)
		}
		if !l.core.Scanning() { // else a Scan has begun meanwhile
			return classify(err)
		}
	}
}

// rebuild rebuilds the table with an algorithm that is safe on this server.
func rebuild(ctx context.Context, c conn) error {
	if err := c.Exec(ctx, "SET SESSION lock_wait_timeout = 1"); err != nil { // Append also waits that long
		return err
	}
	var name, value string
	if err := c.Each(ctx, showPerTable, nil, []any{&name, &value}, func() error {
		if !isOn(value) {
			return fmt.Errorf("a rebuild would copy the table into the system tablespace, which never shrinks: SET GLOBAL %s = ON", name)
		}
		return nil
	}); err != nil {
		return err
	}
	var mariaDB bool
	if err := c.QueryRow(ctx, selectMariaDB).Scan(&mariaDB); err != nil {
		return err
	}
	if mariaDB {
		return optimize(ctx, c)
	}
	err := c.Exec(ctx, copyLog)
	switch {
	case isCode(err, codeTableDenied):
		return fmt.Errorf("rebuilding the table needs the ALTER and CREATE privileges on the database: %w", err)
	case isCode(err, codeLockTimeout), isCode(err, codeDeadlock):
		return tableInUse(err.Error())
	}
	return err
}

// optimize runs optimizeLog, which reports errors in rows.
func optimize(ctx context.Context, c conn) error {
	var name, value string
	if err := c.Each(ctx, showNoRebuild, nil, []any{&name, &value}, func() error {
		if isOn(value) {
			return fmt.Errorf("the server's settings keep the table from being rebuilt: SET GLOBAL %s = OFF", name)
		}
		return nil
	}); err != nil {
		return err
	}
	var table, operation, kind, message string
	var failed error
	if err := c.Each(ctx, optimizeLog, nil, []any{&table, &operation, &kind, &message}, func() error {
		switch {
		case failed != nil:
		case strings.EqualFold(kind, "status") && message != "OK": // max_error_count=0 hides the rows with the cause
			failed = fmt.Errorf("%w: the table cannot be rebuilt: %s", ErrUnavailable, message)
		case !strings.EqualFold(kind, "error"):
		case strings.Contains(message, "try restarting transaction"): // a lock timeout or a deadlock
			failed = tableInUse(message)
		default:
			failed = fmt.Errorf("%w: the table cannot be rebuilt: %s", ErrUnavailable, message)
		}
		return nil //nolint:nilerr // all rows are read, and failed is returned afterwards
	}); err != nil {
		return err
	}
	return failed
}

func tableInUse(cause string) error {
	return fmt.Errorf("%w: the table cannot be rebuilt while another transaction has it open: %s", ErrUnavailable, cause)
}
