package status_test

import (
	"crypto/x509"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/servertest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// database is a server that changes while connections stay open.
type database struct {
	url                 string // with TLS, it ends with the parameter for the CA file
	driver, dsn, reload string
	own                 func(file string) error
}

func postgresWithTLS(t *testing.T, dir, port string) database {
	db := pgtest.ForTest(t, "listen_addresses=127.0.0.1", "port="+port, "ssl_cert_file="+dir+"/db.crt", "ssl_key_file="+dir+"/db.key")
	d := database{driver: "pgx", dsn: db.URL("postgres"), reload: "SELECT pg_reload_conf()", own: db.Own}
	d.url = fmt.Sprintf("postgres://%s:%s@127.0.0.1:%s/postgres?sslmode=verify-ca&sslrootcert=", pgtest.User, pgtest.Password, port)
	d.exec(t, "ALTER SYSTEM SET ssl = on")
	return d
}

func mariaDBWithTLS(t *testing.T, dir, port string) database {
	certtest.New(t).Issue(t, dir, "db")
	testaid.Must(t, errors.Join(os.Chmod(dir+"/db.crt", 0o644), os.Chmod(dir+"/db.key", 0o644)))
	db := mytest.ForTest(t, "bind-address=127.0.0.1", "port="+port, "skip-name-resolve", "ssl-cert="+dir+"/db.crt", "ssl-key="+dir+"/db.key")
	url := fmt.Sprintf("mysql://%s:%s@127.0.0.1:%s/keelson?ssl-ca=", mytest.User, mytest.Password, port)
	return database{url: url, driver: "mysql", dsn: db.DSN(""), reload: "FLUSH SSL", own: db.Own}
}

func (d database) exec(t *testing.T, statement string) {
	admin, err := sql.Open(d.driver, d.dsn)
	testaid.Must(t, err)
	defer admin.Close()
	testaid.Must(t, clitest.ErrOf(admin.Exec(statement)))
}

// TestDatabaseCertificates follows a renewal with another CA. Test CAs expire within an hour.
func TestDatabaseCertificates(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for kind, start := range map[string]func(*testing.T, string, string) database{"postgres": postgresWithTLS, "mysql": mariaDBWithTLS} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			dir, old, fresh := testaid.ShortDir(t), certtest.Named(t, "old"), certtest.Named(t, "new")
			testaid.Must(t, os.Chmod(dir, 0o755))
			db := start(t, dir, servertest.FreePort(t))
			install := func(ca *certtest.Authority, valid time.Duration) {
				ca.IssueAs(t, dir, "db", func(c *x509.Certificate) { c.NotAfter = time.Now().Add(valid) })
				testaid.Must(t, errors.Join(db.own(dir+"/db.crt"), db.own(dir+"/db.key")))
				db.exec(t, db.reload)
			}
			install(old, 73*time.Hour)
			old.Write(t, dir+"/ca.crt")
			s := clitest.NewServer(t, "--datastore="+db.url+dir+"/ca.crt")
			clitest.Settles(t, clitest.ExitFailed, s.Status, "The database certificate", "expires in 3 days", "The database-ca certificate")
			install(fresh, 90*24*time.Hour)
			clitest.Settles(t, clitest.ExitFailed, s.Status, "will lose the database when it reconnects", "unknown authority")
			fresh.Write(t, dir+"/ca.crt")
			clitest.Settles(t, clitest.ExitFailed, s.Status, "The database-ca certificate", "~The database certificate", "~unknown authority")
		})
	}
}

// TestReadOnlyDatabase: commands that need the database end with advice, which works.
func TestReadOnlyDatabase(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	db := pgtest.ForTest(t)
	url := db.URL("postgres")
	s := clitest.NewServer(t, "--datastore="+url)
	testaid.Must(t, clitest.ErrOf(clitest.Connect(t, s.Endpoint).Put(t.Context(), "/registry/configmaps/shop/a", "v")))
	s.Stop(syscall.SIGTERM) // empties its cache
	s.Restart(t, "--datastore="+url)
	admin := database{driver: "pgx", dsn: url}
	admin.exec(t, "ALTER SYSTEM SET default_transaction_read_only = on")
	admin.exec(t, "SELECT pg_reload_conf()")
	clitest.Settles(t, clitest.ExitFailed, s.Status, "read only")
	for _, command := range []string{"ls configmaps -A", "top"} {
		clitest.Prints(t, clitest.ExitFailed, command+" --endpoints="+s.Endpoint, "read from its URL")
		clitest.Prints(t, clitest.ExitOK, command+" --from="+url, "shop")
	}
}

// TestSlowDump: a server waits while a dump has emptied the tables, and then raises the dump's revision.
func TestSlowDump(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	pg, my := pgtest.ForTest(t), mytest.ForTest(t)
	for _, c := range []struct {
		database
		tables []string // the one with the head is first
	}{
		{database{url: pg.URL("postgres"), driver: "pgx", dsn: pg.URL("postgres")}, []string{"keelson.head", "keelson.log"}},
		{database{url: my.URL("d"), driver: "mysql", dsn: my.DSN("d")}, []string{"keelson_log"}},
	} {
		t.Run(c.driver, func(t *testing.T) {
			eachTable := func(format string) {
				for _, table := range c.tables {
					c.exec(t, fmt.Sprintf(format, table))
				}
			}
			s := clitest.NewServer(t, "--datastore="+c.url)
			client := clitest.Connect(t, s.Endpoint)
			testaid.Must(t, clitest.ErrOf(client.Put(t.Context(), "a", "dumped")))
			eachTable("CREATE TABLE %s_dump AS SELECT * FROM %[1]s")
			later, err := client.Put(t.Context(), "a", "later")
			testaid.Must(t, err)
			eachTable("DELETE FROM %s")
			s.Says("opening the data again failed")
			eachTable("INSERT INTO %s SELECT * FROM %[1]s_dump")
			s.Says("the data is open again")
			got, err := client.Get(t.Context(), "a")
			if err != nil || string(got.Kvs[0].Value) != "dumped" || got.Header.Revision <= later.Header.Revision {
				t.Errorf("%v, %v", got, err)
			}
		})
	}
}
