package kine

import (
	"cmp"
	"context"
	"crypto/fips140"
	"crypto/tls"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/net/lookup"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/storage/libpq"
	"github.com/keelson-io/keelson/internal/storage/mysqltls"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
)

// ErrURL: the URL of the datastore cannot be used. Errors never repeat it, since it may
// have a password.
var ErrURL = errors.New("URL of kine's datastore")

// defaultDatabase is kine's default if the URL names no database.
const defaultDatabase = "kubernetes"

const (
	connectTimeout = 10 * time.Second
	sessionsEnd    = 2 * time.Second
	leaveTimeout   = 5 * time.Second
)

// Options are the options of OpenURL.
type Options struct {
	// TLS is used for MySQL, if not nil. For PostgreSQL the URL has all settings.
	TLS *tls.Config

	// WhileRunning allows reading even if another program seems to use the table. Later
	// writes are then missing.
	WhileRunning bool

	// Aside chooses the place for a copy of an SQLite file, if a copy is necessary.
	Aside snapshot.Aside

	// TakenOver reads a table that keelson has closed to kine. Otherwise such a table is
	// refused as stale.
	TakenOver bool
}

// OpenURL opens the datastore of a kine that was started with this endpoint:
// postgres://user@host:port/database?parameters as in libpq,
// mysql://user@tcp(host:port)/database?parameters as in Go's driver, or sqlite://path. A
// missing password is taken from libpq's files and variables, or from MYSQL_PWD.
//
// If the endpoint does not work literally, it is percent-decoded, as kine 0.18 does.
func OpenURL(ctx context.Context, text string, opt Options) (*Source, error) {
	src, err := openURL(ctx, text, opt)
	if err == nil || endpoint.DecodeKine(text) == text {
		return src, err
	}
	src, decodedErr := openURL(ctx, endpoint.DecodeKine(text), opt)
	if decodedErr == nil || errors.Is(decodedErr, ErrRunning) || errors.Is(decodedErr, snapshot.ErrInvalid) { // it has got in
		return src, decodedErr
	}
	return nil, endpoint.BothFailed(err, decodedErr)
}

func openURL(ctx context.Context, endpoint string, opt Options) (src *Source, err error) {
	scheme, rest, ok := strings.Cut(endpoint, "://")
	if !ok {
		return nil, fmt.Errorf("%w: write postgres://…, mysql://… or sqlite://…", ErrURL)
	}
	s := &Source{takenOver: opt.TakenOver}
	defer func() {
		if err != nil {
			src, err = nil, errors.Join(err, s.Close())
		}
	}()
	switch scheme {
	case "sqlite":
		name, _, _ := strings.Cut(rest, "?")
		path, err := sqlitefile.PathOf(name)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrURL, err)
		}
		return openFile(ctx, path, opt)
	case "postgres", "postgresql":
		err = s.openPostgres(ctx, endpoint, opt)
	case "mysql":
		err = s.openMySQL(ctx, rest, opt)
	default:
		return nil, fmt.Errorf("%w: %s:// is not known: use postgres://, mysql:// or sqlite://", ErrURL, scheme)
	}
	if err != nil {
		return nil, err
	}
	return s, s.load(ctx)
}

// Redact returns an endpoint or a path without user and parameters, which may be secret.
func Redact(endpoint string) string {
	scheme, rest, ok := strings.Cut(endpoint, "://")
	if !ok {
		return endpoint
	}
	place := ""
	if u, err := libpq.Parse(endpoint); err == nil {
		_, place, _ = strings.Cut(u.String(), "://")
		place, _, _ = strings.Cut(place, "?")
		place = place[strings.IndexByte(place, '@')+1:]
	} else if config, err := mysql.ParseDSN(rest); err == nil && scheme == "mysql" {
		place = fmt.Sprintf("%s(%s)/%s", config.Net, config.Addr, config.DBName)
	} else if scheme == "sqlite" {
		place, _, _ = strings.Cut(rest, "?")
	}
	return "kine:" + scheme + "://" + place
}

// snapshotOnly makes all statements of a transaction see the same state.
var snapshotOnly = &sql.TxOptions{Isolation: sql.LevelRepeatableRead, ReadOnly: true}

// othersOfPostgres counts the sessions whose last statement was about kine's table, if
// the user may see them. kine polls every second.
const othersOfPostgres = `SELECT COUNT(*) FROM pg_stat_activity
	WHERE datname = current_database() AND pid <> pg_backend_pid() AND application_name NOT LIKE 'keelson%' AND query ILIKE '%kine%'`

var databaseParam = regexp.MustCompile(`[?&](dbname|database)=[^&]`)

// firstValues removes the repetitions of a parameter: kine takes the first value, and libpq the last.
func firstValues(raw string) string {
	place, query, ok := strings.Cut(raw, "?")
	if !ok {
		return raw
	}
	seen := map[string]bool{}
	return place + "?" + strings.Join(slices.DeleteFunc(strings.Split(query, "&"), func(param string) bool {
		name, _, _ := strings.Cut(param, "=")
		repeated := seen[name]
		seen[name] = true
		return repeated
	}), "&")
}

func (s *Source) openPostgres(ctx context.Context, raw string, opt Options) error {
	raw = firstValues(raw)
	if lenient, err := url.Parse(raw); err == nil && lenient.Fragment == "" && strings.Count(raw, "@") > 1 {
		raw = lenient.String() // kine accepts an @ in the password, and libpq does not
	}
	u, err := libpq.Parse(raw)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrURL, err)
	}
	if !databaseParam.MatchString(raw) { // kine changes only a name in the path
		u.Params["dbname"] = strings.ToLower(cmp.Or(u.Params["dbname"], defaultDatabase))
	}
	u.Params["application_name"] = "keelson import"
	u.Defaults["connect_timeout"] = strconv.Itoa(int(connectTimeout.Seconds()))
	if u.Params["default_query_exec_mode"] != "simple_protocol" {
		u.Params["default_query_exec_mode"] = "exec" // works behind any pooler
	}
	config, err := u.Config()
	if err != nil {
		return fmt.Errorf("%w: %w", ErrURL, err)
	}
	u.KeepEncoding(config)
	db := stdlib.OpenDB(*config, stdlib.OptionAfterConnect(libpq.Prepare))
	var standby bool
	if err := db.QueryRowContext(ctx, "SELECT pg_is_in_recovery()").Scan(&standby); err != nil {
		// The driver's message has one line for each address.
		return errors.Join(fmt.Errorf("PostgreSQL of kine: %s", strings.Join(strings.Fields(libpq.ExplainNoTLS(err).Error()), " ")), db.Close())
	}
	if standby {
		return errors.Join(errors.New("PostgreSQL of kine: this is a standby, which may lack the last writes: use the primary"), db.Close())
	}
	return s.openServer(ctx, db, othersOfPostgres, libpq.SetPatience, opt)
}

// othersOfMySQL counts the other sessions that use the database, if the user may see
// them. Their last statement is not visible.
const othersOfMySQL = `SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE DB = DATABASE() AND ID <> CONNECTION_ID()`

// setPatienceOfMySQL turns off limits that would interrupt or truncate a long read. The first
// comment is for MySQL, the second for MariaDB.
const setPatienceOfMySQL = `SET SESSION net_write_timeout = 3600, sql_select_limit = 18446744073709551615, sql_big_selects = 1
	/*!50708 , max_execution_time = 0 */ /*M!100101 , max_statement_time = 0 */`

func (s *Source) openMySQL(ctx context.Context, dsn string, opt Options) error {
	config, err := mysql.ParseDSN(dsn)
	if err != nil {
		return fmt.Errorf("%w: write mysql://user@tcp(host:port)/database?parameters", ErrURL)
	}
	config.DBName = cmp.Or(config.DBName, defaultDatabase)
	config.Passwd = cmp.Or(config.Passwd, os.Getenv("MYSQL_PWD"))
	config.Timeout = cmp.Or(config.Timeout, connectTimeout)
	config.ColumnsWithAlias = false // checkTable compares the names
	if opt.TLS != nil {
		config.TLS = opt.TLS.Clone() // as in kine, this replaces the settings in the URL
	}
	mysqltls.Require(config)
	config.AllowNativePasswords = config.AllowNativePasswords && !fips140.Enforced() // or SHA-1 panics
	config.DialFunc = new(lookup.Dialer).DialContext
	if err := lookup.Await(ctx, config.Addr); err != nil {
		return fmt.Errorf("datastore of kine: %w", err)
	}
	connector, err := mysql.NewConnector(config)
	if err != nil {
		return fmt.Errorf("%w: MySQL's driver does not accept it", ErrURL)
	}
	s.ignoresCase = true
	return s.openServer(ctx, sql.OpenDB(connector), othersOfMySQL, setPatienceOfMySQL, opt)
}

// openServer begins the transaction, unless another program uses the table, and then runs
// setPatience in it.
func (s *Source) openServer(ctx context.Context, db *sql.DB, others, setPatience string, opt Options) error {
	db.SetMaxOpenConns(1) // else our own sessions would count as others
	var sessions int
	err := db.QueryRowContext(ctx, others).Scan(&sessions)
	// The sessions of a kine that was just stopped end after a moment.
	for patience := time.After(sessionsEnd); err == nil && sessions > 0 && !opt.WhileRunning; {
		select {
		case <-patience:
			return errors.Join(fmt.Errorf("%w: %d other sessions use its database: stop every kine and k3s server first", ErrRunning, sessions), db.Close())
		case <-time.After(sessionsEnd / 20):
			err = db.QueryRowContext(ctx, others).Scan(&sessions)
		}
	}
	if err != nil {
		return errors.Join(fmt.Errorf("datastore of kine: %w", mysqltls.Explain(err)), db.Close())
	}
	s.inUse = sessions > 0
	if err = s.begin(ctx, db, snapshotOnly); err == nil {
		_, err = s.tx.ExecContext(ctx, setPatience)
	}
	release := s.release
	s.release = []func() error{func() error { return leave(release) }}
	if err != nil {
		return fmt.Errorf("datastore of kine: %w", err)
	}
	return nil
}

// leave closes the connection to a server, but does not wait long for one that does not
// answer. Nothing was changed there, and the server notices the end of this process.
func leave(release []func() error) error {
	done := make(chan error, 1)
	go func() { done <- closeAll(release) }()
	select {
	case err := <-done:
		return err
	case <-time.After(leaveTimeout):
		return nil
	}
}
