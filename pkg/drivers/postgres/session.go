package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/storage/libpq"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// Behind a pooler in transaction mode, a SET would stay with a server session that other
// clients use next, and PgBouncer rejects most startup parameters. So correctness never depends
// on the variables below: transactions name their isolation level, and statements work with
// any value. Direct connections set them, to avoid needless failures and slow plans. Pooled
// connections only warn.

// variable is a setting of the session that ALTER ROLE, ALTER DATABASE or postgresql.conf may
// have changed.
type variable struct {
	name, value string
	tolerated   []string // other values that need no warning
}

// variables are set if the server has them.
var variables = []variable{
	{"default_transaction_isolation", "read committed", []string{"read uncommitted"}}, // stricter levels abort concurrent statements
	{"exit_on_error", "off", nil},                        // would make the outcome of a failed append unknown
	{"extra_float_digits", "1", []string{"0", "2", "3"}}, // the remaining time of leases
	{"idle_session_timeout", "0", nil},
	// A plan made while the log is small would read all of it, and stay cached as it grows.
	{"enable_seqscan", "off", []string{"on"}},
	{"enable_bitmapscan", "off", []string{"on"}},
	{"enable_indexscan", "on", nil},
	{"enable_nestloop", "on", nil},
	{"jit", "off", []string{"on"}}, // see jit.go
}

// watched are the other settings that readSettings reads.
var watched = []string{"fsync", "full_page_writes", "synchronous_commit", "synchronous_standby_names", "track_activities", "transaction_read_only", "neon.timeline_id"}

const (
	minVersion = 13

	// clockPrecision limits the time of a query whose answer shows the database's clock.
	clockPrecision = 200 * time.Millisecond
)

var errTooOld = errors.New("postgres: the server is too old")

// afterConnect sets up and checks each new connection, before anything else uses it.
func (s *settings) afterConnect(ctx context.Context, c *pgx.Conn) error {
	sessionOf(c).prepares = c.Config().DefaultQueryExecMode == pgx.QueryExecModeCacheStatement
	if err := libpq.Prepare(ctx, c); err != nil || isCockroach(c) {
		return err
	}
	if err := checkVersion(c.PgConn().ParameterStatus("server_version")); err != nil {
		return err
	}
	set := selectCatalogRights + "; " + setVariables(c)
	if s.selector.Replicas { // a hot standby refuses every query while the default is serializable
		set = "BEGIN ISOLATION LEVEL READ COMMITTED; " + set + "; COMMIT"
	}
	results, err := c.PgConn().Exec(ctx, set).ReadAll()
	if err != nil {
		return fmt.Errorf("set up the session: %w", err)
	}
	results = slices.DeleteFunc(results, func(r *pgconn.Result) bool { return len(r.Rows) == 0 })
	if len(results) == 1 {
		s.proxied.Store(true)
	}
	if err := s.checkAutocommit(ctx, c); err != nil {
		return err
	}
	subscriber := selectSubscriber(s.schema, results[0].Rows[0])
	check, old := &sessionOf(c).check, false
	check.Read = func(ctx context.Context) (sqllog.Findings, error) {
		found, err := s.readSettings(ctx, c, subscriber)
		if old { // only a new session sees that ALTER ROLE has corrected the setting
			err = cmp.Or(err, found.Refusal)
		}
		old = true
		return found, err
	}
	return s.monitor.Check(ctx, check, s.logger)
}

// isFit checks a connection before it is reused.
func (s *settings) isFit(ctx context.Context, c *pgx.Conn) bool {
	if s.proxied.Load() && sessionOf(c).prepares {
		return false
	}
	return isCockroach(c) || s.monitor.Check(ctx, &sessionOf(c).check, s.logger) == nil
}

// checkVersion refuses a server without gen_random_uuid. YugabyteDB reports the version from
// which it was forked.
func checkVersion(version string) error {
	var major int
	if _, err := fmt.Sscanf(version, "%d", &major); err == nil && major < minVersion && !isYugabyte(version) {
		return fmt.Errorf("%w: it has version %s, and keelson needs PostgreSQL %d or newer", errTooOld, version, minVersion)
	}
	return nil
}

// setVariables returns the statement that sets the variables, even those that have the right
// value: a reload would change them otherwise. A pooler gives its clients process IDs of its
// own, and then the statement does nothing and returns no rows.
func setVariables(c *pgx.Conn) string {
	var rows []string
	for _, v := range variables {
		rows = append(rows, "('"+v.name+"', '"+v.value+"')")
	}
	set := "SELECT set_config(name, value, false) FROM (VALUES " + strings.Join(rows, ", ") + ") AS v (name, value) " +
		"WHERE current_setting(name, true) IS NOT NULL AND pg_backend_pid() = " + strconv.FormatUint(uint64(c.PgConn().PID()), 10)
	// pgx's simple protocol needs this one. Poolers track it for each client.
	if c.PgConn().ParameterStatus("standard_conforming_strings") == "off" {
		set += "; SET standard_conforming_strings = on"
	}
	return set
}

// readSettings implements sqllog.SettingsCheck. It prepares no statement, so it works behind
// a pooler in every query mode.
func (s *settings) readSettings(ctx context.Context, c *pgx.Conn, subscriber string) (found sqllog.Findings, err error) {
	names := slices.Clone(watched)
	for _, v := range variables {
		names = append(names, v.name)
	}
	asked := time.Now()
	results, err := c.PgConn().Exec(ctx, "SELECT session_user, current_database(), ("+selectUnlogged(s.schema)+"), ("+selectHidden(s.schema)+"), "+
		"to_regprocedure('aurora_version()') IS NOT NULL, ("+subscriber+"), (extract(epoch FROM now()) * 1000)::bigint, "+
		"current_setting('"+strings.Join(names, "', true), current_setting('")+"', true)").ReadAll()
	if err != nil {
		return found, err
	}
	row := results[0].Rows[0]
	if alter := string(row[2]); alter != "" && !s.selector.Replicas {
		err := fmt.Errorf("%w: UNLOGGED tables: %w", ErrNotDurable, sqllog.UnsafeTables(alter))
		found.Refusal = err
		if s.opened.Load() { // not final: requests fail until it is corrected, and the log survives
			err = errors.New(err.Error())
		}
		return found, err
	}
	if err := subscriberError(string(row[5])); err != nil && (!s.selector.Replicas || string(row[5]) == unfinished) {
		return sqllog.Findings{Refusal: err}, err
	}
	if clock, err := strconv.ParseInt(string(row[6]), 10, 64); err == nil && time.Since(asked) < clockPrecision {
		found.ClockAhead = new(asked.Sub(time.UnixMilli(clock)).Round(clockPrecision))
	}
	has := make(map[string]string, len(names))
	for i, name := range names {
		has[name] = string(row[7+i])
	}
	s.login.Store(&login{string(row[0]), string(row[1])})
	warn := func(problem, name, value string) {
		found.Warnings = append(found.Warnings, s.advise(errors.New(problem), name, value).Error()+"; then restart keelson and any connection pooler")
	}
	found.Warnings = slices.Clone(s.warnings)
	if s.ambiguous && s.opened.Load() { // Open refuses such a URL if there is no data
		found.Warnings = append(found.Warnings, searchPathWarning)
	}
	if has["transaction_read_only"] == "on" && s.selector.Replicas {
		found.Warnings = append(found.Warnings, sqllog.ReadOnlyWarning)
	}
	if table := string(row[3]); table != "" {
		found.Warnings = append(found.Warnings, "row-level security applies to the table "+table+" for this role, and may hide rows: disable it on all of keelson's tables")
	}
	if has["synchronous_commit"] == "off" {
		found.Refusal = s.notDurable()
	}
	// Aurora and Neon commit to a storage service, not to local files. Neon's acts as a standby.
	aurora := string(row[4]) == "t"
	neon := has["neon.timeline_id"] != "" && (has["synchronous_standby_names"] != "" || has["transaction_read_only"] == "on")
	for _, name := range []string{"fsync", "full_page_writes"} {
		if has[name] == "off" && !aurora && !neon {
			found.Warnings = append(found.Warnings, sqllog.PowerCutWarning(name+"=off"))
		}
	}
	if has["synchronous_commit"] == "local" && has["synchronous_standby_names"] != "" {
		warn("with synchronous_commit=local, commits do not wait for the synchronous standby, so a failover may lose acknowledged writes",
			"synchronous_commit", "on")
	}
	if has["track_activities"] == "off" {
		warn("with track_activities=off, keelson cannot find the session of a dead instance, which may block all writes; as a superuser",
			"track_activities", "on")
	}
	for _, v := range variables {
		if value := has[v.name]; value != "" && value != v.value && !slices.Contains(v.tolerated, value) {
			warn(v.name+" is "+value+", which can slow down or fail requests, and keelson cannot change it through a connection pooler",
				v.name, v.value)
		}
	}
	return found, nil
}

// login has the server's names for a session, which a pooler's may differ from.
type login struct{ role, database string }

// advise adds to err how to change a setting. This form of ALTER ROLE overrides the defaults of the
// role, the database and the server; only the connection's own parameters override it.
func (s *settings) advise(err error, name, value string) error {
	c := s.pool.ConnConfig
	for param, given := range c.RuntimeParams {
		if strings.EqualFold(param, name) || param == "options" && strings.Contains(strings.ReplaceAll(strings.ToLower(given), "-", "_"), name+"=") {
			return fmt.Errorf("%w: remove %s from the URL, the service file or PGOPTIONS", err, name) // no hint: it names no role
		}
	}
	l := cmp.Or(s.login.Load(), &login{c.User, c.Database})
	return advice.Hint(err, ": run ALTER ROLE %s IN DATABASE %s SET %s = '%s'",
		pgx.Identifier{l.role}.Sanitize(), pgx.Identifier{l.database}.Sanitize(), name, value)
}
