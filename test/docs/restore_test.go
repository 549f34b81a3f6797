package docs

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// TestRestorePage runs the commands of docs/restore.md.
func TestRestorePage(t *testing.T) {
	t.Parallel()
	const back, etcdctl = "Go back to a moment", "etcdctl --endpoints=unix:///run/k.sock "
	page := docspage.Open(t, "docs/restore.md")
	page.Leave(t, "TestRestoreCluster runs it", "A cluster", "keelson restore --rejoin")
	m := docspage.NewMachine(t, []string{"etcdctl"})
	m.Mkdir("/var/lib", "/run", "/backup")
	m.Export("export KEELSON_DATA_DIR=/var/lib/keelson KEELSON_SNAPSHOT_DIR=/backup KEELSON_LISTEN_CLIENT_URLS=unix:///run/k.sock")
	const service = "keelson --snapshot-dir="
	server := m.Serve(service)
	m.Run(etcdctl + "put saved 1")
	m.Run("keelson snapshot save /backup/keelson.db --endpoints=unix:///run/k.sock")
	m.Run("cp /backup/keelson.db /backup/keelson-00000000000000aa-2-20260102T060000Z.db")
	m.Run(page.Take(t, back, "keelson snapshot list"))
	m.Run(page.Take(t, "Rehearse", "keelson restore --dry-run"))
	m.Run(page.Take(t, "Rehearse", "keelson restore --to"))
	for _, restore := range []string{
		page.Take(t, "The steps", "keelson restore"),
		page.Take(t, back, "keelson restore --at"),
		"rm -r /var/lib/keelson && " + page.Take(t, back, "keelson restore /backup"), // nothing records the earlier restores
	} {
		seen := strings.TrimSpace(m.Run(etcdctl + `put lost 1 -w fields | awk '/"Revision"/ {print $3}'`))
		testaid.Must(t, server.Stop())
		m.Run(restore + " --yes")
		server = m.Serve(service)
		restored(t, m, etcdctl)
		advice(t, m, etcdctl+"get saved --rev="+seen, "has been compacted")
	}
}

// restored checks that exactly the data of the backup is there, at a revision that no
// client has seen.
func restored(t *testing.T, m *docspage.Machine, etcdctl string) {
	t.Helper()
	if keys := m.Run(etcdctl + "get --prefix '' --keys-only"); strings.TrimSpace(keys) != "saved" {
		t.Errorf("the keys are %q", keys)
	}
	if out, err := m.Try(etcdctl + "get saved --rev=1000000000"); err == nil || !strings.Contains(out, "compacted") {
		t.Errorf("a revision that clients may have seen: %v, %s", err, out)
	}
	m.Run(etcdctl + "put saved again")
}
