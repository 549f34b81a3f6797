package mysql

import (
	"context"
	"crypto/fips140"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/net/lookup"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/heartbeat"
	"github.com/keelson-io/keelson/internal/storage/sqllog/hostselect"
)

const (
	connectTimeout = 5 * time.Second // for each host

	// nodeTime is the lifetime of a connection to a Galera Cluster. Instances that have
	// moved to another node thus return to the first one.
	nodeTime = time.Minute
)

// connector makes the connections of a log. It is a driver.Connector.
type connector struct {
	set    *settings
	logger *logrus.Entry // without it, unreadable files are errors
	latest sqllog.Latest[mysql.Config]

	// create lets the connector create the database if it does not exist.
	create bool

	monitor sqllog.SettingsMonitor
	opened  atomic.Bool // the server has passed the checks of Open

	selector hostselect.Selector
	logins   logins
}

func newConnector(set *settings, logger *logrus.Entry, replicas bool) *connector {
	c := &connector{set: set, logger: logger}
	c.selector = hostselect.Selector{Prober: c, Timeout: connectTimeout, Replicas: replicas}
	return c
}

// open returns a pool. It makes no connection yet.
func (c *connector) open(conns, idle int) *sql.DB {
	db := sql.OpenDB(c)
	db.SetMaxOpenConns(conns)
	db.SetMaxIdleConns(idle)
	db.SetConnMaxIdleTime(heartbeat.IdleTime())
	return db
}

// Driver implements driver.Connector.
func (*connector) Driver() driver.Driver { return mysql.MySQLDriver{} }

// config returns the configuration of a new connection. It reads passwords and
// certificates again: they may have been renewed.
func (c *connector) config() (*mysql.Config, error) {
	cfg := mysql.NewConfig()
	var err error
	if cfg.Passwd, err = c.set.readPassword(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrURL, err)
	}
	if cfg.TLS, err = c.set.tls.config(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrURL, err)
	}
	cfg.AllowFallbackToPlaintext = c.set.tls.mode == tlsPreferred
	cfg.AllowCleartextPasswords, cfg.AllowNativePasswords = c.set.allowsCleartext(), !c.set.noNative && !fips140.Enforced() // or SHA-1 panics
	cfg.User, cfg.DBName = c.set.user, c.set.database
	cfg.ConnectionAttributes = "program_name:keelson"
	cfg.InterpolateParams = true // one round trip per statement
	cfg.MultiStatements = true   // two round trips per turn
	cfg.ClientFoundRows = true
	cfg.DialFunc = new(lookup.Dialer).DialContext
	cfg.MaxAllowedPacket = maxStatement // the server's limit is known only after it has answered
	cfg.Logger = &mysql.NopLogger{}     // the same errors are returned
	return cfg, nil
}

// configFor returns the configuration of a connection to a host or the socket.
func (c *connector) configFor(host string) (*mysql.Config, error) {
	cfg, err := c.latest.Read(c.config, c.logger)
	if err != nil {
		return nil, err
	}
	cfg = cfg.Clone()
	cfg.TLS = c.monitor.Certificates.Observe(host, cfg.TLS)
	if cfg.Net, cfg.Addr = "tcp", host; c.set.socket != "" {
		cfg.Net, cfg.TLS = "unix", nil
	}
	return cfg, nil
}

func (c *connector) selectHost(ctx context.Context) (string, error) {
	if c.set.socket != "" {
		return c.selector.Select(ctx, []string{c.set.socket})
	}
	return c.selector.Select(ctx, c.set.hosts)
}

// Connect implements driver.Connector. It connects to the host with the newest data.
func (c *connector) Connect(ctx context.Context) (driver.Conn, error) {
	host, err := c.selectHost(ctx)
	if err != nil {
		return nil, err
	}
	cfg, err := c.configFor(host)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	conn, err := c.logins.try(ctx, cfg, dial)
	if c.create && isCode(err, codeNoDatabase) {
		if err = createDatabase(ctx, cfg); err == nil {
			conn, err = c.logins.try(ctx, cfg, dial)
		}
	}
	if err != nil {
		return nil, c.set.explainLogin(err)
	}
	prepared, err := c.prepare(ctx, conn, false)
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	prepared.host = host
	return prepared, nil
}

func dial(ctx context.Context, cfg *mysql.Config) (driver.Conn, error) {
	one, err := mysql.NewConnector(cfg)
	if err != nil {
		return nil, err
	}
	conn, err := one.Connect(ctx)
	if errors.Is(err, context.DeadlineExceeded) && !errors.As(err, new(*net.OpError)) { // which names its step
		err = fmt.Errorf("logging in at %s: %w", cfg.Addr, err)
	}
	if errors.Is(err, mysql.ErrNativePassword) && fips140.Enforced() {
		err = fmt.Errorf("%w: the server asks for mysql_native_password, whose SHA-1 GODEBUG=fips140=only forbids: use fips140=on", ErrURL)
	}
	return conn, err
}

// createDatabase creates the database that cfg names.
func createDatabase(ctx context.Context, cfg *mysql.Config) error {
	none := cfg.Clone()
	none.DBName = ""
	conn, err := dial(ctx, none)
	if err != nil {
		return err
	}
	s := session{conn}
	// A server that ignores the handshake's character set would garble a non-ASCII name.
	for _, statement := range []string{setReadable, "SET SESSION TRANSACTION READ WRITE", "CREATE DATABASE IF NOT EXISTS `" + cfg.DBName + "`"} {
		if err = s.exec(ctx, statement); err != nil {
			break
		}
	}
	return errors.Join(err, conn.Close())
}

// list returns what n times, separated by commas.
func list(what string, n int) string { return strings.Repeat(","+what, n)[1:] }

// numbers returns the numbers, separated by commas.
func numbers(ns []int64) string {
	b := make([]byte, 0, 8*len(ns))
	for i, n := range ns {
		if i > 0 {
			b = append(b, ',')
		}
		b = strconv.AppendInt(b, n, 10)
	}
	return string(b)
}
