package harness

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// StartPgBouncer starts PgBouncer in transaction mode in front of p, and returns the
// directory of its socket. It ends with p. The test fails if PgBouncer is not installed.
func (p *Postgres) StartPgBouncer(t testing.TB) (dir string) {
	t.Helper()
	dir, err := p.startPgBouncer()
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func (p *Postgres) startPgBouncer() (dir string, err error) {
	pooler, err := p.db.StartPgBouncer("postgres =",
		"pool_mode = transaction", "default_pool_size = 20", "max_client_conn = 500", "server_login_retry = 1")
	if err != nil {
		return "", err
	}
	p.fronts = append(p.fronts, func() { _ = pooler.Remove(syscall.SIGKILL) })
	return pooler.Dir(), nil
}

// managed is a PostgreSQL in another zone, behind a transaction pooler.
type managed struct {
	*Postgres
	proxy *Proxy
}

func (m *managed) create() error {
	if err := m.Postgres.create(); err != nil {
		return err
	}
	pooler, err := m.startPgBouncer()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(m.Dir, "proxy")
	if err != nil {
		return err
	}
	if m.proxy, err = newProxy(dir, filepath.Join(pooler, postgresSocket), zoneDistance); err != nil {
		return err
	}
	m.fronts = append(m.fronts, m.proxy.close)
	return nil
}

func (m *managed) URL(schema string, params ...string) string {
	return PostgresURL(m.proxy.Dir, schema, params...)
}
