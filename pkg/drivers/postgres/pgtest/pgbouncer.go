package pgtest

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// PgBouncer starts PgBouncer in front of server, for all its databases, and returns the
// directory of its socket. In mode "transaction" each transaction of a connection may use
// another session of the server; in mode "session" all use the same one. Mode "discard" is
// "transaction" with a reset after each transaction, so that any use of session state fails.
// PgBouncer is not configured to ignore any client parameters. The test is skipped if
// PgBouncer is not installed.
func PgBouncer(t testing.TB, server *Server, mode string) string {
	t.Helper()
	program, err := exec.LookPath("pgbouncer")
	if err != nil {
		tier.NoDatabase(t, "PgBouncer is not installed: install pgbouncer")
	}
	dir, err := os.MkdirTemp("", "keelson-pgb-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if mode == "discard" {
		mode = "transaction\nserver_reset_query_always = 1"
	}
	config := filepath.Join(dir, "pgbouncer.ini")
	if err := os.WriteFile(config, fmt.Appendf(nil, `[databases]
* = host=%s port=%s user=%s password=%s
[pgbouncer]
unix_socket_dir = %s
listen_port = 5432
auth_type = any
pool_mode = %s
default_pool_size = 4
max_client_conn = 200
logfile = %s/log
`, server.Dir(), server.Port(), User, Password, dir, mode, dir), 0o644); err != nil {
		t.Fatal(err)
	}
	cmd := server.Command(program, "--quiet", config)
	if err := server.Own(dir); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	for deadline := time.Now().Add(startTimeout); ; time.Sleep(10 * time.Millisecond) {
		c, err := net.Dial("unix", filepath.Join(dir, ".s.PGSQL.5432"))
		if err == nil {
			_ = c.Close() // it listens
			return dir
		}
		if time.Now().After(deadline) {
			t.Fatalf("PgBouncer does not listen: %v", err)
		}
	}
}
