package postgres

import (
	"context"
	"fmt"
	"regexp"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/storage/libpq"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/hostselect"
)

// defaultSchema is used if the URL names no schema.
const defaultSchema = "keelson"

const (
	defaultConns = maxDepth + otherConns
	minConns     = sqllog.MinConns

	connectTimeout = 5 * time.Second // for each host
	pingTimeout    = sqllog.PingTimeout
)

// schemaName allows names that need no escape anywhere. With the prefix, the channel's
// name stays within the 63 bytes of an identifier.
var schemaName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,48}$`)

// settings is a parsed URL.
type settings struct {
	url     *libpq.URL
	pool    *pgxpool.Config
	schema  string
	channel string // name of the channel for NOTIFY

	warnings []string // about the URL and the service file

	attrs pgconn.ValidateConnectFunc // checks the user's target_session_attrs; nil if any host will do

	named     bool        // the URL has a schema
	ambiguous bool        // the URL has a search_path but no schema
	opened    atomic.Bool // Open has succeeded
	proxied   atomic.Bool // a connection has led through a proxy; see proxy.go

	logger *logrus.Entry // set by connect; without it, unreadable files are errors
	latest sqllog.Latest[pgx.ConnConfig]

	login    atomic.Pointer[login] // of the latest connection
	step     atomic.Value          // what that connection was doing last, for errors
	monitor  sqllog.SettingsMonitor
	selector hostselect.Selector
}

// String names the database without any secret.
func (s *settings) String() string {
	c := s.pool.ConnConfig
	return fmt.Sprintf("schema %s of database %s on %s, as %s", s.schema, c.Database, c.Host, c.User)
}

// CheckURL returns an ErrURL for mistakes in a URL that can be found without connecting.
func CheckURL(raw string) error {
	_, err := parseURL(raw)
	return err
}

// parseURL parses libpq's URL and keelson's additions to it, and changes some defaults of
// pgx. Errors never repeat the URL, which may have a password.
func parseURL(raw string) (*settings, error) {
	u, err := libpq.Parse(raw)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrURL, err)
	}
	s := &settings{url: u, schema: defaultSchema}
	schema, named := u.Params["schema"]
	if named {
		s.schema = schema
		delete(u.Params, "schema")
	}
	if !schemaName.MatchString(s.schema) {
		return nil, fmt.Errorf("%w: schema: use 1 to 48 letters, digits, _ and -", ErrURL)
	}
	s.channel = "keelson_" + s.schema
	u.Defaults["fallback_application_name"] = "keelson"
	if s.pool, err = u.PoolConfig(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrURL, err)
	}
	if _, ok := u.Params["pool_max_conns"]; !ok {
		s.pool.MaxConns = defaultConns
	}
	if s.pool.MaxConns < minConns {
		return nil, fmt.Errorf("%w: pool_max_conns=%d is too low: use at least %d", ErrURL, s.pool.MaxConns, minConns)
	}
	s.pool.PingTimeout = pingTimeout
	s.shrinkWhenIdle()
	if s.pool.HealthCheckPeriod <= 0 { // the pool would panic
		return nil, fmt.Errorf("%w: pool_health_check_period must be positive", ErrURL)
	}
	s.warnings = u.Warnings()
	c := s.pool.ConnConfig
	s.named, s.ambiguous = named, !named && setsSearchPath(c.RuntimeParams)
	if s.attrs = c.ValidateConnect; s.attrs == nil {
		// A standby would answer with old data.
		c.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	}
	if c.ConnectTimeout == 0 {
		c.ConnectTimeout = connectTimeout
	}
	s.selector = hostselect.Selector{Prober: s, Timeout: c.ConnectTimeout}
	s.pool.BeforeConnect, s.pool.AfterConnect = s.beforePoolConnect, s.afterConnect
	s.pool.PrepareConn = func(ctx context.Context, c *pgx.Conn) (bool, error) { return s.isFit(ctx, c), nil }
	return s, nil
}
