package mysql

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/sirupsen/logrus"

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
		return nil, err
	}
	if err := c.prepare(ctx, session{conn}); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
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

// sessionSettings are set for every connection, if the server has them. An administrator
// or a proxy may have changed their defaults.
var sessionSettings = []struct{ name, value string }{
	// A statement that has waited for a lock reads what the other one has written.
	{"transaction_isolation", "'READ-COMMITTED'"},
	{"tx_isolation", "'READ-COMMITTED'"}, // the older name
	{"autocommit", "1"},
	{"sql_mode", "'STRICT_TRANS_TABLES,NO_ENGINE_SUBSTITUTION'"},
	{"innodb_lock_wait_timeout", "3"}, // less than the time of a call
	{"lock_wait_timeout", "3"},
	{"max_statement_time", "0"}, // in seconds; a backup lasts as long as its other end needs
	{"max_execution_time", "0"},
	{"net_write_timeout", "600"},
	{"in_predicate_conversion_threshold", "0"}, // a long list of seqs must not become a temporary table
	{"information_schema_stats_expiry", "0"},   // sizes must be current, not a day old

	// In a Galera Cluster, a read waits until the node has everything that other nodes
	// have committed.
	{"wsrep_sync_wait", "1"},
	{"wsrep_dirty_reads", "0"},
	{"wsrep_retry_autocommit", "0"},
	{"wsrep_trx_fragment_size", "0"},
}

// prepare prepares a new connection.
func (c *connector) prepare(ctx context.Context, s session) error {
	names := []string{"'read_only'", "'innodb_read_only'", "'wsrep_on'"}
	for _, set := range sessionSettings {
		names = append(names, "'"+set.name+"'")
	}
	has := make(map[string]string, len(names))
	if err := s.query(ctx, "SHOW VARIABLES WHERE Variable_name IN ("+strings.Join(names, ",")+")", func(row []driver.Value) error {
		has[text(row[0])] = text(row[1])
		return nil
	}); err != nil {
		return err
	}
	if !c.replicas && (isOn(has["read_only"]) || isOn(has["innodb_read_only"])) {
		return errReadOnly
	}
	if isOn(has["wsrep_on"]) {
		if err := checkNode(ctx, s); err != nil {
			return err
		}
	}
	var sets []string
	for _, set := range sessionSettings {
		if _, ok := has[set.name]; ok {
			sets = append(sets, "SESSION "+set.name+" = "+set.value)
		}
	}
	_, err := s.exec(ctx, "SET "+strings.Join(sets, ", "))
	return err
}

// checkNode refuses a node that is not connected to its Galera Cluster.
func checkNode(ctx context.Context, s session) error {
	return s.query(ctx, "SHOW STATUS LIKE 'wsrep_ready'", func(row []driver.Value) error {
		if !isOn(text(row[1])) {
			return errNotReady
		}
		return nil
	})
}

func isOn(value string) bool { return value != "" && value != "OFF" && value != "0" }

func text(v driver.Value) string {
	switch v := v.(type) {
	case []byte:
		return string(v)
	case int64:
		return strconv.FormatInt(v, 10)
	}
	return fmt.Sprint(v)
}

// session is a connection that is not in a pool of database/sql yet.
type session struct{ driver.Conn }

func (s session) exec(ctx context.Context, statement string) (driver.Result, error) {
	return s.Conn.(driver.ExecerContext).ExecContext(ctx, statement, nil)
}

func (s session) query(ctx context.Context, statement string, fn func([]driver.Value) error) error {
	rows, err := s.Conn.(driver.QueryerContext).QueryContext(ctx, statement, nil)
	if err != nil {
		return err
	}
	defer rows.Close()
	for row := make([]driver.Value, len(rows.Columns())); ; {
		switch err := rows.Next(row); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
		if err := fn(row); err != nil {
			return err
		}
	}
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
