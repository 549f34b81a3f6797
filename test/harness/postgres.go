package harness

import (
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid/launch"
)

// postgresUser is the superuser of every server. It needs no password: only users with
// access to the socket's directory can connect.
const postgresUser = "keelson"

// postgresSocket is the name of the socket in its directory.
const postgresSocket = ".s.PGSQL.5432"

// Postgres is a PostgreSQL server in its own temporary directory, on a unix socket, with
// fsync on. Run by root, it becomes the user postgres or nobody, since it refuses to run
// as root. Its methods are for one goroutine at a time.
type Postgres struct {
	Dir string // of the socket

	db     *launch.Postgres
	fronts []func() // end the poolers and proxies in front of it
}

// StartPostgres starts a server that ends with the test. The test fails if PostgreSQL is
// not installed.
func StartPostgres(t testing.TB, settings ...string) *Postgres {
	t.Helper()
	p := preparePostgres(t, settings)
	if err := p.create(); err != nil {
		t.Fatal(err)
	}
	return p
}

// StartSlowPostgres is StartPostgres for DelaySyncs and CutPower. It needs a C compiler.
func StartSlowPostgres(t testing.TB) *Postgres {
	t.Helper()
	p := preparePostgres(t, nil)
	if err := p.db.ReplaceSyncs(true); err != nil {
		t.Fatal(err)
	}
	if err := p.create(); err != nil {
		t.Fatal(err)
	}
	return p
}

// preparePostgres is newPostgres for a server that ends with the test.
func preparePostgres(t testing.TB, settings []string) *Postgres {
	t.Helper()
	p, err := newPostgres(settings)
	if err != nil {
		t.Fatal(err)
	}
	endWith(t, p.db.Server, p.close)
	return p
}

// create makes an empty database cluster and starts it.
func (p *Postgres) create() error {
	if err := p.db.Init("", "--auth=trust", "--no-sync"); err != nil {
		return err
	}
	return p.Start()
}

// newPostgres makes the directory of a server.
func newPostgres(settings []string) (*Postgres, error) {
	bin, err := launch.FindPostgres()
	if err != nil {
		return nil, err
	}
	s, err := launch.TempServer("kpg", "postgres", "nobody")
	if err != nil {
		return nil, err
	}
	db := &launch.Postgres{Server: s, Bin: bin, Data: "data", Superuser: postgresUser, Settings: settings}
	return &Postgres{Dir: s.Dir(), db: db}, nil
}

func (p *Postgres) close() error {
	for _, end := range p.fronts {
		end()
	}
	return errors.Join(p.Kill(), os.RemoveAll(p.Dir))
}

// Start starts a killed server and returns when it answers.
func (p *Postgres) Start() error { return p.db.Start() }

// Listen restarts the server so that it also listens on TCP. The port is part of the socket's
// name, so URL no longer reaches it.
func (p *Postgres) Listen(host, port string) error {
	if err := p.Kill(); err != nil {
		return err
	}
	p.db.Settings = append(p.db.Settings, "listen_addresses="+host, "port="+port)
	return p.Start()
}

// Kill kills all processes of the server (kill -9). The next start recovers.
func (p *Postgres) Kill() error { return p.db.Kill() }

// DelaySyncs sets the time of each sync, also of one in flight.
func (p *Postgres) DelaySyncs(delay time.Duration) error { return p.db.DelaySyncs(delay) }

// CutPower is Kill, and discards the WAL that was written but not synced.
func (p *Postgres) CutPower() error { return p.db.CutPower() }

// Succeed makes p answer at the address of a killed server, as in a failover behind one name.
func (p *Postgres) Succeed(killed *Postgres) error {
	address := filepath.Join(killed.Dir, postgresSocket)
	if err := os.Remove(address); err != nil {
		return err
	}
	return os.Symlink(filepath.Join(p.Dir, postgresSocket), address)
}

// URL returns the URL for keelson's data in a schema, with further parameters.
func (p *Postgres) URL(schema string, params ...string) string {
	return PostgresURL(p.Dir, schema, params...)
}

// PostgresURL is URL for a server at host, which is the directory of its socket, or
// several separated by commas.
func PostgresURL(host, schema string, params ...string) string {
	query := launch.Query(url.Values{"host": {host}, "schema": {schema}}, params)
	u := url.URL{Scheme: "postgres", User: url.User(postgresUser), Path: "/postgres", RawQuery: query}
	return u.String()
}

// Query runs SQL and returns the rows, their columns separated by tabs.
func (p *Postgres) Query(sql string) ([]string, error) {
	psql := p.db.Client("psql", "--no-psqlrc", "--quiet", "--tuples-only", "--no-align", "--field-separator=\t",
		"--set=ON_ERROR_STOP=1", "--dbname=postgres", "--file=-")
	return queryRows(psql, sql)
}

// StartStandby starts a server that replicates p asynchronously.
func (p *Postgres) StartStandby(t testing.TB) *Postgres {
	t.Helper()
	standby := preparePostgres(t, p.db.Settings)
	backup := p.db.Client("pg_basebackup", "--pgdata="+standby.db.Path("data"), "--write-recovery-conf", "--checkpoint=fast", "--no-sync")
	if err := launch.Run(backup); err != nil {
		t.Fatal(err)
	}
	if err := standby.Start(); err != nil {
		t.Fatal(err)
	}
	return standby
}

// MakeSynchronous makes commits wait for the standby.
func (p *Postgres) MakeSynchronous(t testing.TB) {
	t.Helper()
	if _, err := p.Query("ALTER SYSTEM SET synchronous_standby_names = '*'; SELECT pg_reload_conf()"); err != nil {
		t.Fatal(err)
	}
	Eventually(t, "the standby is a synchronous one", func() bool {
		rows, err := p.Query("SELECT 1 FROM pg_stat_replication WHERE sync_state = 'sync'")
		return err == nil && len(rows) == 1
	})
}
