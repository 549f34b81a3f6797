package mysql

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/sqllog"
	"github.com/keelson-io/keelson/pkg/drivers/sharedlog"
)

const (
	connectTimeout = 5 * time.Second // for all hosts

	// idleTime is shorter than the time after which servers and proxies close idle
	// connections.
	idleTime = 4 * time.Minute

	// nodeTime is the lifetime of a connection to a Galera Cluster. Instances that have
	// moved to another node thus return to the first one. With a replicated server they
	// must not return without need: it may have been replaced.
	nodeTime = time.Minute

	// avoidTime is how long a host that has failed is tried last. It may not answer at
	// all.
	avoidTime = 30 * time.Second
)

// connector makes the connections of a log. It is a driver.Connector.
type connector struct {
	set    *settings
	logger *logrus.Entry // without it, unreadable files are errors
	latest sharedlog.Latest[mysql.Config]

	// replicas allows read-only servers.
	replicas bool

	// create lets the connector create the database if it does not exist.
	create bool

	monitor sqllog.SettingsMonitor
	opened  atomic.Bool // the server has passed the checks of Open

	mu     sync.Mutex
	failed map[string]time.Time // mu; when a connection to each host failed last
}

// open returns a pool. It makes no connection yet.
func (c *connector) open(conns, idle int) *sql.DB {
	db := sql.OpenDB(c)
	db.SetMaxOpenConns(conns)
	db.SetMaxIdleConns(idle)
	db.SetConnMaxIdleTime(idleTime)
	return db
}

// hosts returns the hosts of the URL in the order in which they are tried.
func (c *connector) hosts() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var last []string
	hosts := slices.DeleteFunc(slices.Clone(c.set.hosts), func(host string) bool {
		avoid := time.Since(c.failed[host]) < avoidTime
		if avoid {
			last = append(last, host)
		}
		return avoid
	})
	return append(hosts, last...)
}

// fail notes that a connection to a host has failed.
func (c *connector) fail(host string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failed[host] = time.Now()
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
	cfg.AllowCleartextPasswords, cfg.AllowNativePasswords = c.set.allowsCleartext(), !c.set.noNative
	cfg.User, cfg.DBName = c.set.user, c.set.database
	cfg.ConnectionAttributes = "program_name:keelson"
	cfg.InterpolateParams = true // one round trip per statement
	cfg.ClientFoundRows = true
	cfg.MaxAllowedPacket = maxStatement // the server's limit is known only after it has answered
	cfg.Logger = &mysql.NopLogger{}     // the same errors are returned
	return cfg, nil
}

// Connect implements driver.Connector. It connects to the first host that answers and
// accepts writes.
func (c *connector) Connect(ctx context.Context) (driver.Conn, error) {
	cfg, err := c.latest.Read(c.config, c.logger)
	if err != nil {
		return nil, err
	}
	if c.set.socket != "" {
		cfg = cfg.Clone()
		cfg.Net, cfg.Addr, cfg.TLS = "unix", c.set.socket, nil
		return c.connect(ctx, cfg, connectTimeout)
	}
	var errs error
	for _, host := range c.hosts() {
		one := cfg.Clone()
		one.Net, one.Addr = "tcp", host
		// There must be time for every host: the first may be dead and not answer.
		conn, err := c.connect(ctx, one, connectTimeout/time.Duration(len(c.set.hosts)))
		if err == nil {
			return conn, nil
		}
		c.fail(host)
		errs = errors.Join(errs, err)
	}
	return nil, errs
}

func (c *connector) connect(ctx context.Context, cfg *mysql.Config, timeout time.Duration) (driver.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := dial(ctx, cfg)
	if c.create && isCode(err, codeNoDatabase) {
		if err = createDatabase(ctx, cfg); err == nil {
			conn, err = dial(ctx, cfg)
		}
	}
	if err != nil {
		return nil, c.set.explainLogin(err)
	}
	prepared, err := c.prepare(ctx, conn)
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return prepared, nil
}

func dial(ctx context.Context, cfg *mysql.Config) (driver.Conn, error) {
	one, err := mysql.NewConnector(cfg)
	if err != nil {
		return nil, err
	}
	return one.Connect(ctx)
}

// createDatabase creates the database that cfg names.
func createDatabase(ctx context.Context, cfg *mysql.Config) error {
	none := cfg.Clone()
	none.DBName = ""
	conn, err := dial(ctx, none)
	if err != nil {
		return err
	}
	_, err = session{conn}.exec(ctx, "CREATE DATABASE IF NOT EXISTS `"+cfg.DBName+"`")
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
