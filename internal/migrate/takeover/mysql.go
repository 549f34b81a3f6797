package takeover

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
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"
	"go.etcd.io/etcd/client/pkg/v3/transport"

	"github.com/keelson-io/keelson/internal/net/lookup"
	"github.com/keelson-io/keelson/internal/snapshot/kine"
	"github.com/keelson-io/keelson/internal/storage/mysqltls"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// mysqlServer is an endpoint in the notation of Go's driver, and in keelson's.
type mysqlServer struct {
	dsn, datastore string
	opt            Options
}

func parseMySQL(dsn string, opt Options) (Endpoint, error) {
	if dsn == "" && opt.hasTLS() {
		dsn = "root@tcp(127.0.0.1)/"
	}
	dsn = cmp.Or(dsn, "root@unix(/var/run/mysqld/mysqld.sock)/")
	config, err := mysql.ParseDSN(dsn)
	var params url.Values
	if err == nil {
		_, query, _ := strings.Cut(dsn[strings.LastIndexByte(dsn, '/'):], "?")
		params, err = url.ParseQuery(query)
	}
	if err != nil || config.Net != "unix" && !strings.HasPrefix(config.Net, "tcp") {
		return nil, errors.New("write mysql://user:password@tcp(host:port)/database?parameters")
	}
	if opt.hasTLS() { // as in kine, the flags replace the URL's settings
		opt.SkipVerify = opt.SkipVerify || params.Get("tls") == "skip-verify" // except this one
		params.Del("tls")
		params.Set("ssl-cert", opt.CertFile)
		params.Set("ssl-key", opt.KeyFile)
		params.Set("ssl-mode", "REQUIRED")
		if !opt.SkipVerify {
			params.Set("ssl-mode", "VERIFY_IDENTITY")
		}
		if !opt.SkipVerify && opt.CAFile != "" {
			params.Set("ssl-ca", opt.CAFile)
		}
	}
	host := config.Addr
	if config.Net == "unix" {
		params.Set("socket", config.Addr)
		host = ""
	}
	datastore := fmt.Sprintf("mysql://%s:%s@%s/%s?%s%s", escape(config.User), escape(config.Passwd), host,
		escape(cmp.Or(config.DBName, defaultDatabase)), params.Encode(), poolParam(opt))
	if err := checkDatastore(datastore); err != nil {
		return nil, err
	}
	return shared{mysqlServer{dsn, datastore, opt}}, nil
}

func escape(text string) string { return strings.ReplaceAll(url.QueryEscape(text), "+", "%20") }

func (m mysqlServer) connect(ctx context.Context, create bool) (*connection, error) {
	config, err := mysql.ParseDSN(m.dsn)
	if err != nil {
		return nil, err
	}
	var secure *tls.Config
	if o := m.opt; o.hasTLS() {
		info := transport.TLSInfo{TrustedCAFile: o.CAFile, CertFile: o.CertFile, KeyFile: o.KeyFile, InsecureSkipVerify: o.SkipVerify}
		if secure, err = info.ClientConfig(); err != nil {
			return nil, fmt.Errorf("TLS for MySQL: %w", err)
		}
		config.TLS = secure.Clone()
	}
	mysqltls.Require(config)
	config.DBName, config.Passwd = cmp.Or(config.DBName, defaultDatabase), cmp.Or(config.Passwd, os.Getenv("MYSQL_PWD"))
	config.Timeout = cmp.Or(config.Timeout, 5*time.Second)
	config.Logger = &mysql.NopLogger{} // its errors are returned as well
	// While the fence waits for a lock, so does kine. A row that does not fit must be an error.
	config.Params = map[string]string{
		"lock_wait_timeout": "5", "autocommit": "1", "completion_type": "0", "sql_mode": "'STRICT_ALL_TABLES'",
		"sql_safe_updates": "0", "sql_select_limit": "18446744073709551615",
		"sql_big_selects": "1" + sqllog.NoMySQLTimeLimit, // the driver joins the parameters into one SET
	}
	config.AllowNativePasswords = config.AllowNativePasswords && !fips140.Enforced() // or SHA-1 panics
	config.DialFunc = new(lookup.Dialer).DialContext
	if err := lookup.Await(ctx, config.Addr); err != nil {
		return nil, fmt.Errorf("MySQL: %w", err)
	}
	connector, err := mysql.NewConnector(config)
	if err != nil {
		return nil, fmt.Errorf("MySQL: %w", err)
	}
	db := sql.OpenDB(connector)
	err = db.PingContext(ctx)
	if myErr, ok := errors.AsType[*mysql.MySQLError](err); ok && myErr.Number == 1049 { // no such database
		if !create {
			return nil, errors.Join(noDatabaseError{fmt.Errorf("MySQL: %w", err), &mysqlDialect}, db.Close())
		}
		name := config.DBName // parseMySQL has refused names that need escaping
		config.DBName = ""
		if connector, err = mysql.NewConnector(config); err == nil {
			err = execOnce(ctx, sql.OpenDB(connector), "CREATE DATABASE IF NOT EXISTS `"+name+"`")
		}
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("MySQL: %w", mysqltls.Explain(err)), db.Close())
	}
	return &connection{
		table:  table{db, &mysqlDialect},
		source: "mysql://" + m.dsn, options: kine.Options{WhileRunning: true, TLS: secure},
		datastore: m.datastore,
		state:     tableName{"`" + stateTable + "`", stateTable}, head: tableName{"keelson_log", "keelson_log"},
		headRow: "seq = 0",
	}, nil
}
