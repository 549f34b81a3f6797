package pgtest

import (
	"os/exec"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/launch"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// PgBouncer starts PgBouncer in front of server, for all its databases, and returns the
// directory of its socket. In mode "transaction" each transaction of a connection may use
// another session of the server; in mode "session" all use the same one. Mode "discard" is
// "transaction" with a reset after each transaction, so that any use of session state fails.
// PgBouncer is not configured to ignore any client parameters. The test is skipped if
// PgBouncer is not installed.
func PgBouncer(t testing.TB, server *Server, mode string, settings ...string) string {
	t.Helper()
	if _, err := exec.LookPath("pgbouncer"); err != nil {
		tier.NoDatabase(t, "PgBouncer is not installed: install pgbouncer")
	}
	if mode == "discard" {
		mode = "transaction\nserver_reset_query_always = 1"
	}
	// Of several values for a setting, the last one counts.
	settings = append([]string{"pool_mode = " + mode, "default_pool_size = 4", "max_client_conn = 200"}, settings...)
	pooler, err := server.db.StartPgBouncer("* = password="+Password, settings...)
	if err != nil {
		t.Fatal(err)
	}
	pooler.OnCrash(launch.FailTest(t))
	t.Cleanup(func() { _ = pooler.Remove(syscall.SIGKILL) })
	return pooler.Dir()
}
