package mysql

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

const (
	noLimit = "18446744073709551615"

	// setReadable overrides the defaults that could garble, truncate or interrupt SHOW VARIABLES.
	setReadable = "SET NAMES utf8mb4, SESSION sql_select_limit = " + noLimit + ", SESSION sql_big_selects = 1" + sqllog.NoMySQLTimeLimit
)

// variable is a session variable that keelson depends on. The server's options, init_connect
// or a proxy may have given it another value.
type variable struct {
	name, value string // the value as SHOW VARIABLES prints it

	required bool // another value corrupts data or results, so the connection is refused
	primary  bool // not set for connections that only read
	reader   bool // only set for those
}

// variables are set if the server has them.
var variables = []variable{
	// Arguments are escaped byte by byte. In gbk, big5 or sjis, a backslash can be the
	// second half of a character.
	{name: "character_set_client", value: "utf8mb4", required: true},
	{name: "character_set_connection", value: "utf8mb4", required: true},
	{name: "character_set_results", value: "utf8mb4"},
	{name: "sql_mode", value: "STRICT_TRANS_TABLES,NO_ENGINE_SUBSTITUTION"},
	{name: "lc_messages", value: "en_US"}, // OPTIMIZE reports errors only as text

	// A statement that has waited for a lock reads what the other one has written.
	{name: "transaction_isolation", value: "READ-COMMITTED", required: true},
	{name: "tx_isolation", value: "READ-COMMITTED", required: true}, // the older name
	{name: "autocommit", value: "ON", required: true},
	{name: "completion_type", value: "NO_CHAIN", required: true},
	{name: "transaction_read_only", value: "OFF", primary: true},
	{name: "tx_read_only", value: "OFF", primary: true},

	// An append relies on a duplicate key, and on the rollback of a failed statement.
	{name: "unique_checks", value: "ON"},
	{name: "foreign_key_checks", value: "ON"},

	{name: "sql_select_limit", value: noLimit},
	{name: "sql_big_selects", value: "ON"}, // disables max_join_size
	{name: "sql_safe_updates", value: "OFF"},
	{name: "sql_auto_is_null", value: "OFF"},
	{name: "sql_buffer_result", value: "OFF"},
	{name: "query_cache_type", value: "OFF"},                // a cached result skips wsrep_sync_wait
	{name: "in_predicate_conversion_threshold", value: "0"}, // a long list of seqs must not become a temporary table
	{name: "information_schema_stats_expiry", value: "0"},   // sizes must be current, not a day old
	{name: "group_concat_max_len", value: "1048576"},        // advice must not be cut off
	{name: "alter_algorithm", value: "DEFAULT"},

	{name: "innodb_lock_wait_timeout", value: seconds(lockWait)},
	{name: "lock_wait_timeout", value: "3"},
	{name: "max_statement_time", value: "0"}, // a backup lasts as long as its other end needs
	{name: "max_execution_time", value: "0"},
	{name: "idle_transaction_timeout", value: "0"},
	{name: "idle_readonly_transaction_timeout", value: "0"},
	{name: "idle_write_transaction_timeout", value: "0"},

	// Replicas must receive every write.
	{name: "sql_log_bin", value: "ON", primary: true},
	{name: "skip_replication", value: "OFF", primary: true},

	// A read waits until the node has everything that its cluster has committed, so a node
	// without a majority cannot answer.
	{name: "group_replication_consistency", value: "BEFORE", required: true, primary: true},
	{name: "group_replication_consistency", value: "BEFORE_ON_PRIMARY_FAILOVER", reader: true}, // a backup or a probe must not block there
	{name: "wsrep_sync_wait", value: "1", required: true},
	{name: "wsrep_dirty_reads", value: "OFF", required: true},
	{name: "wsrep_retry_autocommit", value: "0", required: true},
	{name: "wsrep_trx_fragment_size", value: "0"},
	{name: "wsrep_osu_method", value: "TOI", primary: true}, // tables are created on all nodes
}

// holds reports whether the server's value is v's.
func (v variable) holds(value string) bool {
	switch v.value {
	case "ON", "OFF":
		return isOn(value) == isOn(v.value)
	}
	return strings.EqualFold(strings.TrimSuffix(value, ".000000"), v.value)
}

func (v variable) assignment() string {
	value := v.value
	switch _, err := strconv.ParseUint(value, 10, 64); {
	case value == "ON":
		value = "1"
	case value == "OFF":
		value = "0"
	case err != nil:
		value = "'" + value + "'"
	}
	return "SESSION " + v.name + " = " + value
}

// showVariables reads every variable that prepare needs.
var showVariables = func() string {
	names := slices.Concat(watched, []string{"version", "log_bin", "read_only", "innodb_read_only", "init_connect", "lower_case_table_names", "innodb_force_recovery", semiSyncReplica})
	for _, v := range slices.Concat(variables, silenceLimits()) {
		names = append(names, v.name)
	}
	return "SHOW VARIABLES WHERE Variable_name IN ('" + strings.Join(names, "','") + "')"
}()

// driverConn has the interfaces of go-sql-driver's connection that database/sql uses.
type driverConn interface {
	driver.Conn
	driver.ConnBeginTx
	driver.ConnPrepareContext
	driver.ExecerContext
	driver.QueryerContext
	driver.NamedValueChecker
	driver.Pinger
	driver.SessionResetter
	driver.Validator
}

// preparedConn is a connection whose session is set up, and whose server is checked.
type preparedConn struct {
	driverConn
	connector *connector
	host      string
	check     sqllog.SettingsCheck

	serverFacts
	warnings []string // found by prepare
	watched  []string // those of the package's watched variables that the server has

	globals map[string]string // the watched variables at the last check

	semiSyncStops string // how often the server had stopped waiting for replicas when it last proved to be running

	semiSyncCommits string // the server's counters after an earlier commit of this connection

	fallbackChecked time.Time // by warnOfFallback
}

// prepare sets up and checks a new connection.
func (c *connector) prepare(ctx context.Context, conn driver.Conn, probe bool) (*preparedConn, error) {
	s, p := session{conn}, &preparedConn{driverConn: conn.(driverConn), connector: c}
	if err := s.exec(ctx, setReadable); err != nil {
		return nil, err
	}
	has, err := s.values(ctx, showVariables)
	if err != nil {
		return nil, err
	}
	if err := p.admit(ctx, has); err != nil {
		return nil, c.refusal(err)
	}
	if err := p.setVariables(ctx, has); err != nil {
		return nil, c.refusal(err)
	}
	if has["group_replication_group_name"] != "" && !c.selector.Replicas {
		if err := checkMember(ctx, s); err != nil {
			return nil, err
		}
	}
	p.check.Read, p.check.Probe = p.readSettings, probe
	return p, c.refusal(c.monitor.Check(ctx, &p.check, c.logger))
}

// refusal makes an ErrUnsuited temporary once the log is open: requests fail until the
// setting is corrected or another host answers, and the log survives.
func (c *connector) refusal(err error) error {
	if c.opened.Load() && errors.Is(err, ErrUnsuited) {
		return errors.New(err.Error())
	}
	return err
}

// setVariables sets the session's variables, whose present values are in has, and verifies
// them: the server clamps a value to its --maximum-NAME option, and a proxy may drop it.
func (p *preparedConn) setVariables(ctx context.Context, has map[string]string) error {
	s := session{p}
	wanted := slices.DeleteFunc(slices.Concat(variables, silenceLimits()), func(v variable) bool {
		_, ok := has[v.name]
		return !ok || v.primary && p.connector.selector.Replicas || v.reader && !p.connector.selector.Replicas
	})
	var assignments []string
	for _, v := range wanted {
		if v.required || !v.holds(has[v.name]) { // setting some of the others needs a privilege
			assignments = append(assignments, v.assignment())
		}
	}
	if has["init_connect"] != "" { // it may have left a transaction open
		if err := s.exec(ctx, "COMMIT AND NO CHAIN NO RELEASE"); err != nil {
			return err
		}
	}
	if err := s.exec(ctx, "SET "+strings.Join(assignments, ", ")); err != nil {
		return fmt.Errorf("set up the session: %w", err)
	}
	has, err := s.values(ctx, showVariables)
	if err != nil {
		return err
	}
	for _, v := range wanted {
		if v.holds(has[v.name]) {
			continue
		}
		problem := fmt.Sprintf("the session has %s=%s although keelson set it to %s: remove the server option or proxy rule that overrides it", v.name, has[v.name], v.value)
		if v.required {
			return fmt.Errorf("%w: %s", ErrUnsuited, problem)
		}
		p.warnings = append(p.warnings, problem)
	}
	return nil
}

// ResetSession implements driver.SessionResetter. database/sql calls it before it reuses a
// connection, and connects again after an ErrBadConn. The new connection reports the cause.
func (p *preparedConn) ResetSession(ctx context.Context) error {
	if err := p.driverConn.ResetSession(ctx); err != nil {
		return err
	}
	if p.host != p.connector.selector.Latest().Host || p.connector.monitor.Check(ctx, &p.check, p.connector.logger) != nil {
		return driver.ErrBadConn
	}
	return nil
}

func isOn(value string) bool { return value != "" && value != "OFF" && value != "0" }

// isOff reports whether the server has a switch, and it is off.
func isOff(has map[string]string, name string) bool {
	value, ok := has[name]
	return ok && !isOn(value)
}

func text(v driver.Value) string {
	if b, ok := v.([]byte); ok || v == nil {
		return string(b)
	}
	return fmt.Sprint(v)
}

// session runs statements on a connection without database/sql.
type session struct{ driver.Conn }

func (s session) exec(ctx context.Context, statement string) error {
	_, err := s.Conn.(driver.ExecerContext).ExecContext(ctx, statement, nil)
	return err
}

// rows returns the whole result of a statement as text. NULL is empty.
func (s session) rows(ctx context.Context, statement string) (all [][]string, err error) {
	rows, err := s.Conn.(driver.QueryerContext).QueryContext(ctx, statement, nil)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for values := make([]driver.Value, len(rows.Columns())); ; {
		switch err := rows.Next(values); {
		case errors.Is(err, io.EOF):
			return all, nil
		case err != nil:
			return nil, err
		}
		row := make([]string, len(values))
		for i, v := range values {
			row[i] = text(v)
		}
		all = append(all, row)
	}
}

// values returns the result of SHOW VARIABLES or SHOW STATUS, by names in lower case.
func (s session) values(ctx context.Context, statement string) (map[string]string, error) {
	rows, err := s.rows(ctx, statement)
	has := make(map[string]string, len(rows))
	for _, row := range rows {
		has[strings.ToLower(row[0])] = row[1]
	}
	return has, err
}

// optionalRows runs the first of the statements whose syntax the server knows. There are no rows
// if the server or a proxy refuses it.
func (s session) optionalRows(ctx context.Context, statements ...string) (rows [][]string, err error) {
	for _, statement := range statements {
		if rows, err = s.rows(ctx, statement); !isCode(err, codeSyntax) {
			break
		}
	}
	if serverError(err) != nil {
		err = nil
	}
	return rows, err
}
