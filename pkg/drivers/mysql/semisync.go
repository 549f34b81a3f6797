package mysql

import (
	"cmp"
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// MySQL stops waiting for a semi-synchronous replica after the administrator's timeout, and
// when it shuts down. In both cases it reports success, but after a shutdown the usual next
// step is to promote the replica. A server that shuts down accepts no new connections, which
// tells the two cases apart.

const semiSyncStopped = "the database has stopped waiting for a semi-synchronous replica, so a failover may lose acknowledged writes: check the replicas"

const semiSyncBypassed = "commits do not reach the semi-synchronous replicas, so a failover may lose acknowledged writes: " +
	"check that the binary log is on and unfiltered; if the database's error log says \"Turning logging off\", correct the cause, restart the database and rebuild the replicas"

const semiSyncReplica = "rpl_semi_sync_slave_enabled"

// checkRecovery warns if MariaDB would recover from a crash as a replica: it then rolls back the commits
// that only its binary log has synced. That is no refusal, because a promoted replica has the same options.
func (p *preparedConn) checkRecovery(ctx context.Context, has map[string]string) error {
	if !p.mariaDB {
		return nil
	}
	rows, err := session{p}.optionalRows(ctx, "SHOW GLOBAL STATUS LIKE 'Rpl_status'")
	if err != nil {
		return err
	}
	var status string
	if len(rows) > 0 {
		status = rows[0][1]
	}
	if option := truncatingOption(status, has); option != "" {
		p.warnings = append(p.warnings, "the database runs with "+option+", so its crash recovery may discard acknowledged writes: "+
			"after a crash, promote a semi-synchronous replica, or remove that option before the server starts again")
	}
	return nil
}

// truncatingOption returns the option that makes MariaDB truncate its binary log after a crash, if any.
// No variable shows init_rpl_role. Before MDEV-33465, being a semi-synchronous replica was enough.
func truncatingOption(rplStatus string, has map[string]string) string {
	v := make([]int, 3)
	_, _ = fmt.Sscanf(has["version"], "%d.%d.%d", &v[0], &v[1], &v[2]) // an unknown format matches no range
	between := func(first, fixed []int) bool { return slices.Compare(v, first) >= 0 && slices.Compare(v, fixed) < 0 }
	old := between([]int{10, 6, 2}, []int{10, 6, 19}) || between([]int{10, 7}, []int{10, 11, 9}) || between([]int{11}, []int{11, 4, 3})
	switch {
	case old && isOn(has[semiSyncReplica]):
		return semiSyncReplica + "=ON"
	case strings.HasSuffix(rplStatus, "_SLAVE"):
		return "init_rpl_role=SLAVE"
	}
	return ""
}

// warnOfFallback is for MariaDB. The commit counts whatever the answer is, so it asks seldom.
func (p *preparedConn) warnOfFallback(ctx context.Context) {
	if time.Since(p.fallbackChecked) < 5*time.Second {
		return
	}
	p.fallbackChecked = time.Now()
	if waits, _, err := p.semiSyncStatus(ctx); err == nil && !waits {
		p.connector.monitor.Warn(p.connector.logger, semiSyncStopped)
	}
}

// semiSyncStatus follows a commit. It returns whether the server waits for replicas, and how often
// it has stopped. A server that has closed its binary log after an error still claims to wait, and
// log_bin stays on. But it counts no more commits, which any user can see.
func (p *preparedConn) semiSyncStatus(ctx context.Context) (waits bool, stops string, err error) {
	has, err := session{p}.values(ctx, "SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_%'")
	if err != nil {
		return false, "", err
	}
	status := func(name string) string { return semiSyncValue(has, name) }
	waits, stops = isOn(status("status")), status("no_times")
	commits := strings.TrimSpace(status("yes_tx") + " " + status("no_tx"))
	if waits && commits != "" && commits == p.semiSyncCommits {
		p.connector.monitor.Warn(p.connector.logger, semiSyncBypassed)
	}
	p.semiSyncCommits = commits
	return waits, stops, nil
}

// semiSyncValue returns a variable or a status of the primary, which has two spellings.
func semiSyncValue(has map[string]string, name string) string {
	return cmp.Or(has["rpl_semi_sync_source_"+name], has["rpl_semi_sync_master_"+name])
}

// confirmCommit follows a commit whose durability counts. After an error, the commit may be lost.
// The error wraps nothing, so that nobody takes it for proof that the commit had no effect.
func (c conn) confirmCommit(ctx context.Context) error {
	if !serverOf(c.my).semiSync {
		return nil
	}
	if err := c.my.Raw(func(raw any) error { return raw.(*preparedConn).checkSemiSync(ctx) }); err != nil {
		return errors.New("the commit may not be on a semi-synchronous replica, since the server may be shutting down: " + err.Error())
	}
	return nil
}

func (p *preparedConn) checkSemiSync(ctx context.Context) error {
	if p.mariaDB { // it closes the connection of a commit that waits
		p.warnOfFallback(ctx)
		return nil
	}
	waits, stops, err := p.semiSyncStatus(ctx)
	if err != nil || waits || stops == p.semiSyncStops {
		return err
	}
	cfg, err := p.connector.configFor(p.host)
	if err != nil {
		return err
	}
	// A refused login also proves that the server runs. During a shutdown it may claim to be full.
	conn, err := dial(ctx, cfg)
	if err == nil {
		err = checkSameServer(ctx, conn, p)
		_ = conn.Close() // it has only read
	}
	if err != nil && (serverError(err) == nil || isCode(err, codeTooMany) || isCode(err, codeShutdown)) {
		return err
	}
	p.semiSyncStops = stops
	p.connector.monitor.Warn(p.connector.logger, semiSyncStopped)
	return nil
}

// checkSameServer fails if a proxy has moved to another server since old was opened. The
// error makes the pool discard old.
func checkSameServer(ctx context.Context, fresh, old driver.Conn) error {
	var ids [2]string
	for i, conn := range []driver.Conn{fresh, old} {
		rows, err := session{conn}.rows(ctx, "SELECT @@server_uuid LIMIT 1")
		if err != nil {
			return err
		}
		ids[i] = fmt.Sprint(rows)
	}
	if ids[0] != ids[1] {
		return fmt.Errorf("%w: new connections reach another server", driver.ErrBadConn)
	}
	return nil
}
