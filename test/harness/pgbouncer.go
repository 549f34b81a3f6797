package harness

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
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
	if dir, err = os.MkdirTemp(p.Dir, "bouncer"); err != nil {
		return "", err
	}
	config := filepath.Join(dir, "pgbouncer.ini")
	if err := os.WriteFile(config, fmt.Appendf(nil, `[databases]
postgres = host=%s user=%s
[pgbouncer]
unix_socket_dir = %s
listen_port = 5432
auth_type = any
pool_mode = transaction
default_pool_size = 20
max_client_conn = 500
server_login_retry = 1
`, p.Dir, postgresUser, dir), 0o644); err != nil {
		return "", err
	}
	if c := p.attr.Credential; c != nil {
		if err := os.Chown(dir, int(c.Uid), int(c.Gid)); err != nil {
			return "", err
		}
	}
	cmd := exec.Command("pgbouncer", "--quiet", config)
	cmd.Dir = dir
	cmd.SysProcAttr = p.attr
	process, err := startCommand(cmd, filepath.Join(dir, "log"))
	if err != nil {
		return "", err
	}
	p.fronts = append(p.fronts, process.Kill)
	return dir, process.WaitReady(patience, func(ctx context.Context) error {
		c, err := new(net.Dialer).DialContext(ctx, "unix", filepath.Join(dir, postgresSocket))
		if err != nil {
			return err
		}
		return c.Close()
	})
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
