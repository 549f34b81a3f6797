package docs

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// TestBackupsByHand makes the copies for which docs/backup.md has commands. All must
// contain the same data.
func TestBackupsByHand(t *testing.T) {
	t.Parallel()
	const byHand = "By hand"
	p := docspage.Open(t, "docs/backup.md", byHand)
	m := docspage.NewMachine(t, []string{"etcdctl"})
	m.Mkdir("/run/keelson", "/var/lib", "/backup")
	server := m.Serve("keelson --data-dir=/var/lib/keelson --listen-client-urls=unix:///run/keelson/keelson.sock")
	m.Run("etcdctl --endpoints=unix:///run/keelson/keelson.sock put greeting hello")
	m.Run(p.Take(t, byHand, "keelson snapshot save backup.db --endpoints"))
	m.Run(p.Take(t, byHand, "etcdctl snapshot save") + " etcdctl.db --endpoints=unix:///run/keelson/keelson.sock")
	harness.Eventually(t, "the database has caught up with the journal", func() bool {
		return m.Run("sqlite3 -readonly /var/lib/keelson/keelson.db 'SELECT count(*) FROM live'") == "1\n"
	})
	m.Run("umask 022\n" + p.Take(t, byHand, "(umask"))
	if open := m.Run("find /backup -type f -perm -004"); strings.TrimSpace(open) != "" {
		t.Errorf("every user can read %s", open)
	}
	testaid.Must(t, server.Stop())
	m.Run(p.Take(t, byHand, "keelson snapshot save stopped.db"))
	if out := m.Run(p.Take(t, byHand, "keelson snapshot status")); !strings.Contains(out, "REVISION") {
		t.Errorf("the status is %s", out)
	}
	m.Run(p.Take(t, byHand, "keelson import --from=/backup/keelson.db"))
	for _, copied := range []string{"/var/lib/keelson-new", "backup.db", "etcdctl.db", "stopped.db"} {
		m.Run("keelson verify /var/lib/keelson " + copied)
	}
}
