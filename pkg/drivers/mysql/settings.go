package mysql

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

const (
	// durable says whether a commit is durable when it ends: the server has synced its
	// log and, if it has one, its binary log. After a crash the binary log decides what
	// was committed.
	durable = "(@@GLOBAL.innodb_flush_log_at_trx_commit IN (1, 3) AND (@@GLOBAL.log_bin = 0 OR @@GLOBAL.sync_binlog = 1))"

	logsStatements = "(@@GLOBAL.log_bin = 1 AND @@SESSION.binlog_format = 'STATEMENT')"

	// minPacket is large enough for an escaped request of the default size.
	minPacket = 4 << 20

	// maxStatement is more than any server allows.
	maxStatement = 1 << 30

	codeSyntax = 1064

	showMaster = "SHOW MASTER STATUS"
	showBinlog = "SHOW BINARY LOG STATUS"
)

// watched are the global variables that readSettings reads.
var watched = []string{
	"max_allowed_packet", "binlog_format", "wsrep_on", "wsrep_provider_options", "innodb_doublewrite", "innodb_flush_method",
	"rpl_semi_sync_master_enabled", "rpl_semi_sync_master_wait_point", "rpl_semi_sync_source_enabled", "rpl_semi_sync_source_wait_point",
	"rpl_semi_sync_master_wait_no_slave", "rpl_semi_sync_source_wait_no_replica", "group_replication_group_name", providerPlugin,
}

// providerPlugin exists if MariaDB's wsrep_provider plugin is loaded. Each Galera option is then
// a variable, and wsrep_provider_options is read-only.
const providerPlugin = "wsrep_provider_pc_ignore_sb"

// splitBrain matches options that let a node of a Galera Cluster continue without a
// majority. Galera has many words for true, and shows a changed option as it was typed.
var splitBrain = regexp.MustCompile(`(pc\.ignore_(?:quorum|sb)) = ([^;]*)`)

var galeraFalse = []string{"false", "0", "n", "no", "off", "none", "nope"}

// errSessionStale retires a connection: only new sessions get the server's new defaults and variables.
var errSessionStale = errors.New("max_allowed_packet, binlog_format or a replication plugin has changed")

var errStatements = fmt.Errorf("%w: it replicates statements, not rows: SET GLOBAL binlog_format = 'ROW'", ErrUnsuited)

var errUnreplicated = fmt.Errorf("%w: the Galera node has wsrep_on=OFF, so its writes would not reach the cluster: SET GLOBAL wsrep_on = ON", ErrUnsuited)

// admit checks the server of a new connection, whose variables are in has.
func (p *preparedConn) admit(ctx context.Context, has map[string]string) (err error) {
	if err := p.checkVersion(ctx, has["version"]); err != nil {
		return err
	}
	readOnly := errReadOnly
	if level := has["innodb_force_recovery"]; level != "" && level != "0" {
		p.warnings = append(p.warnings, "the database runs with innodb_force_recovery="+level+", so writes may fail, and the data may be old or inconsistent: "+
			"save a snapshot, and then restart the database without that setting")
		readOnly = fmt.Errorf("%w, and runs with innodb_force_recovery=%s", errReadOnly, level)
	}
	if !p.connector.selector.Replicas && (isOn(has["read_only"]) || isOn(has["innodb_read_only"])) {
		return readOnly
	}
	if p.galera = isOn(has["wsrep_on"]); p.galera {
		if err := checkNode(ctx, session{p}); err != nil {
			return err
		}
	} else if has["wsrep_provider_options"] != "" && !p.connector.selector.Replicas {
		if err := checkStandalone(ctx, session{p}); err != nil {
			return err
		}
	}
	p.mariaDB = strings.Contains(has["version"], "MariaDB")
	if isOn(has["log_bin"]) && !p.connector.selector.Replicas {
		if err := p.checkFilters(ctx, has["lower_case_table_names"] == "1"); err != nil {
			return err
		}
		if err := p.checkRecovery(ctx, has); err != nil {
			return err
		}
	}
	p.watched = watchedIn(has)
	if p.maxPacket, err = strconv.Atoi(has["max_allowed_packet"]); err != nil {
		return fmt.Errorf("read max_allowed_packet: %w", err)
	}
	return nil
}

// checkVersion refuses a server without window functions, which every read of values uses.
func (p *preparedConn) checkVersion(ctx context.Context, version string) error {
	var major, minor int
	_, _ = fmt.Sscanf(version, "%d.%d", &major, &minor) // an unknown format counts as old
	tooOld := fmt.Errorf("%w: the server's version, %s, is too old: keelson needs MySQL 8.0 or MariaDB 10.6, or newer", ErrUnsuited, version)
	switch mariaDB := strings.Contains(version, "MariaDB"); {
	case mariaDB && major > 0 && (major < 10 || major == 10 && minor < 2):
		return tooOld
	case mariaDB && major == 10 && minor < 6:
		p.warnings = append(p.warnings, "the server's version, "+version+", is not supported: upgrade to MariaDB 10.6 or newer")
	case major < 8: // TiDB and Vitess may report 5.7, and still have window functions
		err := session{p}.exec(ctx, "SELECT SUM(1) OVER ()")
		if isCode(err, codeSyntax) {
			return tooOld
		}
		return err
	}
	return nil
}

// checkNode refuses a node that is not connected to its Galera Cluster.
func checkNode(ctx context.Context, s session) error {
	status, err := s.values(ctx, "SHOW STATUS LIKE 'wsrep_ready'")
	if isOff(status, "wsrep_ready") {
		return errNotReady
	}
	return err
}

// checkStandalone refuses a server without replication that is still a node of a Galera Cluster.
func checkStandalone(ctx context.Context, s session) error {
	status, err := s.values(ctx, "SHOW STATUS LIKE 'wsrep_connected'")
	if isOn(status["wsrep_connected"]) {
		return errUnreplicated
	}
	return err
}

// checkMember refuses a Group Replication member that cannot reach its group. Such a member
// stays writable, and its state in performance_schema needs a privilege. But it blocks every
// read of a table, and keeps the session even after the client has left. So that probes do not
// use up its connections, a statement that blocked recently counts as a failed probe.
func checkMember(ctx context.Context, s session) error {
	rows, err := s.rows(ctx, "SHOW PROCESSLIST")
	for _, row := range rows {
		seconds, _ := strconv.Atoi(row[5])
		if strings.HasPrefix(row[6], "Executing hook on transaction begin") && seconds > 2 && seconds < 60 {
			err = cmp.Or(err, fmt.Errorf("a statement has waited for %d s", seconds))
		}
	}
	if err == nil {
		err = s.exec(ctx, "SELECT 1 FROM information_schema.schemata LIMIT 1")
	}
	if err != nil {
		return fmt.Errorf("the Group Replication member does not reach a majority of its group, or is catching up: %w", err)
	}
	return nil
}

// checkJoined refuses a member that has left its group, or has restarted without joining. Such a
// member blocks nothing and keeps its connections. The function needs no privilege.
func checkJoined(ctx context.Context, s session) error {
	switch err := s.exec(ctx, "SELECT group_replication_get_communication_protocol()"); {
	case isCode(err, codeFunctionInit):
		return errOutsideGroup
	case serverError(err) == nil: // else the server is older than 8.0.16
		return err
	}
	return nil
}

// watchedIn returns the watched variables that a server has.
func watchedIn(has map[string]string) []string {
	return slices.DeleteFunc(slices.Clone(watched), func(name string) bool {
		_, ok := has[name]
		return !ok
	})
}

// checkPlugins checks the state of MySQL's replication plugins. has holds the watched variables.
// A plugin that was installed later shows by its variables. The list of plugins needs a temporary table on disk.
func (p *preparedConn) checkPlugins(ctx context.Context, has map[string]string) error {
	if p.mariaDB { // its variables are built in
		return nil
	}
	switch now, err := (session{p}).values(ctx, showVariables); {
	case err != nil:
		return err
	case !slices.Equal(watchedIn(now), p.watched):
		return errSessionStale
	case has["group_replication_group_name"] != "":
		return checkJoined(ctx, session{p})
	}
	return nil
}

// readSettings implements sqllog.SettingsCheck. It selects the variables by name, because
// SHOW VARIABLES evaluates all of the server's.
func (p *preparedConn) readSettings(ctx context.Context) (found sqllog.Findings, err error) {
	defer func() {
		if errors.Is(err, ErrUnsuited) {
			found.Refusal = err
		}
	}()
	found = sqllog.Findings{Warnings: slices.Clone(p.warnings)}
	if p.connector.selector.Replicas { // these settings only affect writes
		return found, nil
	}
	has := make(map[string]string, len(p.watched))
	query := "SELECT " + durable + ", " + logsStatements + ", @@GLOBAL." + strings.Join(p.watched, ", @@GLOBAL.")
	rows, err := session{p}.rows(ctx, query)
	if err != nil {
		return found, err
	}
	for _, row := range rows {
		if row[0] == "0" {
			found.Refusal = notDurable()
		} else if row[1] == "1" {
			found.Refusal = errStatements
		}
		for i, name := range p.watched {
			has[name] = row[2+i]
		}
	}
	if err := checkSplitBrain(has); err != nil {
		return found, err
	}
	if p.galera && !isOn(has["wsrep_on"]) {
		return found, errUnreplicated
	}
	if last := p.globals; last != nil && (last["max_allowed_packet"] != has["max_allowed_packet"] ||
		last["binlog_format"] == "STATEMENT" && has["binlog_format"] != "STATEMENT") {
		return found, errSessionStale
	}
	if err := p.checkTables(ctx); err != nil {
		return found, err
	}
	if err := p.checkRedoLog(ctx); err != nil {
		return found, err
	}
	if err := p.checkPlugins(ctx, has); err != nil {
		return found, err
	}
	p.globals = has
	p.semiSync = isOn(has["rpl_semi_sync_master_enabled"]) || isOn(has["rpl_semi_sync_source_enabled"])
	found.Clustered = p.galera || has["group_replication_group_name"] != ""
	if p.maxPacket < minPacket && p.connector.opened.Load() { // Open refuses it
		found.Limit = smallPacket(p.maxPacket)
		found.Warnings = append(found.Warnings, "large writes will fail: "+found.Limit)
	}
	found.Warnings = append(found.Warnings, p.connector.set.warnings()...)
	found.Warnings = append(found.Warnings, risks(has)...)
	return found, nil
}

// checkSplitBrain refuses the options that splitBrain matches.
func checkSplitBrain(has map[string]string) error {
	for _, option := range splitBrain.FindAllStringSubmatch(has["wsrep_provider_options"], -1) {
		if slices.Contains(galeraFalse, strings.ToLower(strings.TrimSpace(option[2]))) {
			continue
		}
		fix := "wsrep_provider_options = '" + option[1] + "=false'"
		if _, ok := has[providerPlugin]; ok {
			fix = "wsrep_provider_" + strings.ReplaceAll(option[1], ".", "_") + " = OFF"
		}
		return fmt.Errorf("%w: the Galera Cluster has %s, so both parts of a split cluster would accept writes: SET GLOBAL %s", ErrUnsuited, option[0], fix)
	}
	return nil
}

// checkFilters looks for options that keep keelson's writes out of the binary log, and thus
// from other nodes and replicas. They change only with a restart, which ends the connection.
func (p *preparedConn) checkFilters(ctx context.Context, lowerCase bool) error {
	if blocked, err := binlogBlocked(ctx, session{p}); blocked || err != nil {
		return err
	}
	rows, err := session{p}.optionalRows(ctx, showMaster, showBinlog) // MySQL 8.4 has renamed it; the privilege is optional
	if len(rows) == 0 || len(rows[0]) < 4 {
		return err
	}
	do, ignore := rows[0][2], rows[0][3]
	database := p.connector.set.database
	if lowerCase {
		database = strings.ToLower(database)
	}
	listed := func(list string) bool { return strings.Contains(","+list+",", ","+database+",") }
	var fix string
	switch {
	case do != "" && !listed(do):
		fix = "add binlog-do-db="
	case do == "" && listed(ignore):
		fix = "remove binlog-ignore-db="
	default:
		return nil
	}
	problem := "a binary log filter excludes keelson's database, so its writes are not replicated: in the server's options, " + fix + database + ", and restart it"
	if p.galera {
		return fmt.Errorf("%w: %s", ErrUnsuited, problem)
	}
	p.warnings = append(p.warnings, problem)
	return nil
}

// binlogBlocked reports whether an earlier checkFilters is stuck behind a commit that waits for
// disk space or a replica. The server keeps such a session even after its client has left, so
// further checks would fail all reads and use up the server's connections.
func binlogBlocked(ctx context.Context, s session) (blocked bool, err error) {
	rows, err := s.optionalRows(ctx, "SHOW PROCESSLIST")
	return slices.ContainsFunc(rows, func(row []string) bool {
		seconds, _ := strconv.Atoi(row[5])
		return seconds > 1 && len(row) > 7 && (row[7] == showMaster || row[7] == showBinlog)
	}), err
}

// checkTables refuses tables without transactions, and a database that is READ ONLY.
func (p *preparedConn) checkTables(ctx context.Context) error {
	rows, err := session{p}.rows(ctx, selectNotInnoDB)
	if len(rows) > 0 && rows[0][0] != "" {
		return fmt.Errorf("%w: tables are not InnoDB: %w", ErrUnsuited, sqllog.UnsafeTables(rows[0][0]))
	}
	if err != nil || p.mariaDB {
		return err
	}
	rows, err = session{p}.optionalRows(ctx, // the view and the option exist since MySQL 8.0.22
		"SELECT 1 FROM information_schema.schemata_extensions WHERE schema_name = DATABASE() AND options LIKE '%READ ONLY=1%'")
	if len(rows) > 0 {
		return errReadOnly
	}
	return err
}

// checkRedoLog refuses a MySQL server whose redo log is disabled, as for a bulk load.
func (p *preparedConn) checkRedoLog(ctx context.Context) error {
	if p.mariaDB {
		return nil
	}
	status, err := session{p}.values(ctx, "SHOW GLOBAL STATUS LIKE 'Innodb_redo_log_enabled'")
	if isOff(status, "innodb_redo_log_enabled") {
		return fmt.Errorf("%w: the redo log is disabled, so a crash would destroy the server's data: ALTER INSTANCE ENABLE INNODB REDO_LOG", ErrUnsuited)
	}
	return err
}

// risks returns warnings for the settings that may lose data.
func risks(has map[string]string) (warnings []string) {
	if value, ok := has["innodb_doublewrite"]; ok && !isOn(value) {
		warnings = append(warnings, sqllog.PowerCutWarning("innodb_doublewrite=OFF"))
	} else if value == "DETECT_ONLY" { // a torn page cannot be repaired
		warnings = append(warnings, sqllog.PowerCutWarning("innodb_doublewrite=DETECT_ONLY"))
	} else if value == "fast" { // MariaDB's successor to O_DIRECT_NO_FSYNC
		warnings = append(warnings, sqllog.PowerCutWarning("innodb_doublewrite=fast")+", unless the storage's write cache survives it: SET GLOBAL innodb_doublewrite = ON")
	}
	if method := has["innodb_flush_method"]; method == "nosync" || method == "littlesync" {
		warnings = append(warnings, sqllog.PowerCutWarning("innodb_flush_method="+method))
	} else if method == "O_DIRECT_NO_FSYNC" { // safe on some storage, which SQL does not show
		warnings = append(warnings, sqllog.PowerCutWarning("innodb_flush_method="+method)+", unless the storage's write cache survives it: use O_DIRECT")
	}
	for _, prefix := range []string{"rpl_semi_sync_master_", "rpl_semi_sync_source_"} {
		if isOn(has[prefix+"enabled"]) && has[prefix+"wait_point"] == "AFTER_COMMIT" {
			warnings = append(warnings, "the database shows commits before a semi-synchronous replica has them, so a failover may lose writes that clients have read: "+
				"SET GLOBAL "+prefix+"wait_point = 'AFTER_SYNC'")
		}
		for _, name := range []string{prefix + "wait_no_slave", prefix + "wait_no_replica"} {
			if isOff(has, name) && isOn(has[prefix+"enabled"]) {
				warnings = append(warnings, "commits do not wait while the semi-synchronous replica is disconnected, so a failover may lose acknowledged writes: SET GLOBAL "+name+" = ON")
			}
		}
	}
	return warnings
}

func smallPacket(bytes int) string {
	return fmt.Sprintf("max_allowed_packet=%d is too small: SET GLOBAL max_allowed_packet = %d, or more", bytes, 4*minPacket)
}

// serverFacts is what the checks of a connection have learned about its server.
type serverFacts struct {
	mariaDB   bool
	galera    bool
	semiSync  bool // commits waited for a replica at the last check
	maxPacket int  // bytes in a statement; the server fixes it when the session starts
}

// serverOf returns zero for a closed connection, on which the next statement fails too.
func serverOf(c *sql.Conn) (facts serverFacts) {
	_ = c.Raw(func(raw any) error {
		facts = raw.(*preparedConn).serverFacts
		return nil
	})
	return facts
}

// maxPacket returns how many bytes the session accepts in a statement.
func (c conn) maxPacket() int { return cmp.Or(c.l.maxPacket, serverOf(c.my).maxPacket, minPacket) }

// checkServer refuses settings with which a log must not start. A running log tolerates them:
// it serves reads, and refuses the writes that they affect.
func (l *Log) checkServer(ctx context.Context, c *sql.Conn) error {
	server := serverOf(c)
	if server.galera {
		l.pool.SetConnMaxLifetime(nodeTime)
	}
	if server.maxPacket < minPacket {
		return fmt.Errorf("%w: %s", ErrUnsuited, smallPacket(server.maxPacket))
	}
	var safe bool
	if err := c.QueryRowContext(ctx, "SELECT "+durable).Scan(&safe); err != nil {
		return err
	}
	if !safe {
		return notDurable()
	}
	l.connector.opened.Store(true)
	return nil
}

// notDurable is the error of a database that may lose acknowledged commits.
func notDurable() error {
	return fmt.Errorf("%w: a power cut would lose acknowledged writes: SET GLOBAL innodb_flush_log_at_trx_commit = 1, sync_binlog = 1", ErrNotDurable)
}
