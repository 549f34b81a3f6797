package mysql

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

// A command confirms commits from the server's status, which every user may read. A commit of its own would need more rights,
// and would damage a replica that is not set to read-only.

const (
	selectPrimary  = "SELECT newest, @@GLOBAL.log_bin = 0 FROM keelson_log WHERE seq = 0 AND " + writable
	selectReported = "SELECT COALESCE(MAX(r.seq), 0) FROM keelson_reader r JOIN keelson_log h ON h.seq = 0 WHERE r.seq <= h.newest"

	// showSemiSync returns a row if commits wait for a replica.
	showSemiSync = "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('rpl_semi_sync_master_enabled', 'rpl_semi_sync_source_enabled')" +
		" AND Value = 'ON'"

	statusInterval = 20 * time.Millisecond
)

var errStillRunning = errors.New("the database does not show how far it has synced, and a server is running")

// keepDurable proves that the snapshot is durable, unless it is that of a replica.
func (in *Inspector) keepDurable(ctx context.Context) error {
	var newest int64
	var noBinlog bool
	if err := sqllog.Ask(ctx, in.inspector, selectPrimary).Scan(&newest, &noBinlog); err != nil {
		return in.IfTransient(err)
	}
	// This is conn.showsEarly for a reader's connection, which has not read the settings.
	if !noBinlog {
		if err := sqllog.Ask(ctx, in.inspector, showSemiSync).Scan(new(string), new(string)); err != nil {
			return in.IfTransient(err)
		}
	}
	return in.KeepDurable(ctx, newest, func(ctx context.Context) (sqllog.Witness, error) {
		c, err := in.log.begin(ctx)
		return witness{c, noBinlog}, err
	})
}

// witness implements sqllog.Witness.
type witness struct {
	conn
	noBinlog bool
}

func (w witness) Close() { w.close() }

func (w witness) Confirm(ctx context.Context) error {
	if w.noBinlog {
		return w.awaitRedoLog(ctx)
	}
	settings, err := w.show(ctx, "SHOW GLOBAL VARIABLES LIKE 'rpl_semi_sync_%'")
	if err != nil {
		return err
	}
	return w.awaitStatus(ctx, "SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_%'", func(status map[string]string) bool {
		return isReplicated(semiSyncValue(settings, "wait_point"), status)
	})
}

// isReplicated reports whether a semi-synchronous replica has all visible commits, as far as the server's status tells.
func isReplicated(waitPoint string, status map[string]string) bool {
	positive := func(name string) bool { return isOn(semiSyncValue(status, name)) }
	switch {
	case !positive("status"): // the server has stopped waiting, so commits count without a replica
		return true
	case waitPoint == "AFTER_SYNC" && positive("yes_tx"): // only crash recovery shows commits early, and a later one has arrived
		return true
	}
	hasReplica := positive("yes_tx") || positive("clients")
	return hasReplica && !positive("wait_sessions")
}

// awaitRedoLog waits until InnoDB has synced what it has written so far. It does that at least once a second.
func (w witness) awaitRedoLog(ctx context.Context) error {
	const showPositions = "SHOW GLOBAL STATUS LIKE 'Innodb_%lsn%'"
	position := func(status map[string]string, mariaDB, mySQL string) uint64 {
		n, _ := strconv.ParseUint(cmp.Or(status[mariaDB], status[mySQL]), 10, 64) // 0 if the server has neither
		return n
	}
	status, err := w.show(ctx, showPositions)
	if err != nil {
		return err
	}
	if written := position(status, "innodb_lsn_current", "innodb_redo_log_current_lsn"); written > 0 {
		return w.awaitStatus(ctx, showPositions, func(status map[string]string) bool {
			return position(status, "innodb_lsn_flushed", "innodb_redo_log_flushed_to_disk_lsn") >= written
		})
	}
	var running int // without servers, no commit is in flight
	if err := w.QueryRow(ctx, selectInstances, logstate.ReaderTerm.Seconds()).Scan(&running); err != nil || running == 0 {
		return err
	}
	return errStillRunning
}

func (w witness) awaitStatus(ctx context.Context, statement string, done func(status map[string]string) bool) error {
	for {
		if status, err := w.show(ctx, statement); err != nil || done(status) { // it fails when ctx ends
			return err
		}
		jobs.Sleep(ctx, statusInterval)
	}
}

// show returns the values of a SHOW statement by their names in lower case.
func (w witness) show(ctx context.Context, statement string) (map[string]string, error) {
	values := map[string]string{}
	var name, value string
	return values, w.Each(ctx, statement, nil, []any{&name, &value}, func() error {
		values[strings.ToLower(name)] = value
		return nil
	})
}
