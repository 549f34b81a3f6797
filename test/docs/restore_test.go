package docs

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/test/internal/docspage"
)

// The sections of docs/restore.md that have commands.
const (
	restoreFromS3      = "From S3"
	restoreInDirectory = "SQLite"
	restoreInDatabase  = "PostgreSQL and MySQL"
	restoreOnNodes     = "A cluster"
)

// TestRestorePage runs the commands of docs/restore.md.
func TestRestorePage(t *testing.T) {
	t.Parallel()
	page := docspage.Open(t, "docs/restore.md")
	page.Leave(t, "TestFromS3 and TestLostDataBesideBackups restore from S3", restoreFromS3, "keelson snapshot restore s3://")
	page.Leave(t, "TestPostgresPage runs them", restoreInDatabase, "export KEELSON_DATASTORE=", "keelson snapshot restore")
	t.Run("SQLite", func(t *testing.T) {
		t.Parallel()
		restoreSQLite(t, page)
	})
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		restoreCluster(t, page)
	})
}

// restoreCluster restores a backup on every node of a cluster that has lost all its data,
// and starts the nodes.
func restoreCluster(t *testing.T, page *docspage.Page) {
	ms := newMachines(t, page, "a", "b", "c")
	restore := page.Take(t, restoreOnNodes, "keelson snapshot restore")
	a := ms.all["a"]
	a.serve("keelson --data-dir=/var/lib/other --listen-client-urls=unix:///run/other.sock")
	a.Run("etcdctl --endpoints=unix:///run/other.sock put saved 1")
	a.Mkdir("/backup")
	a.Run("keelson snapshot save /backup/keelson.db --endpoints=unix:///run/other.sock")
	for _, m := range ms.all {
		if m != a {
			m.Mkdir("/backup")
			link(t, a.Path("/backup/keelson.db"), m.Path("/backup/keelson.db"))
		}
		m.Run(m.of(restore))
	}
	ms.serve("keelson --name=a --data-dir=/var/lib/keelson-a --listen-client-urls=https://10.0.0.1:2379 --cert-file=a.crt --key-file=a.key --trusted-ca-file=ca.crt"+
		" --listen-peer-urls=https://10.0.0.1:2380 --peer-cert-file=a.crt --peer-key-file=a.key --peer-trusted-ca-file=ca.crt", "a", "b", "c")
	a.Export("export ETCDCTL_ENDPOINTS=https://10.0.0.1:2379 ETCDCTL_CACERT=ca.crt ETCDCTL_CERT=client.crt ETCDCTL_KEY=client.key")
	a.members("a", "b", "c")
	restored(t, a.Machine, "etcdctl ")
}

// restoreSQLite damages a database, and restores a backup in its place.
func restoreSQLite(t *testing.T, page *docspage.Page) {
	m := docspage.NewMachine(t, []string{"etcdctl"})
	m.Mkdir("/var/lib", "/run", "/backup")
	const service = "keelson --data-dir=/var/lib/keelson --listen-client-urls=unix:///run/k.sock"
	const etcdctl = "etcdctl --endpoints=unix:///run/k.sock "
	server := m.Serve(service)
	m.Run(etcdctl + "put saved " + strings.Repeat("x", 5000))
	m.Run("keelson snapshot save /backup/keelson.db --endpoints=unix:///run/k.sock")
	m.Run(etcdctl + "put lost 1")
	check(t, server.Stop())
	database, err := os.ReadFile(m.Path("/var/lib/keelson/keelson.db"))
	check(t, err)
	check(t, os.WriteFile(m.Path("/var/lib/keelson/keelson.db"), bytes.Replace(database, []byte("xxxx"), []byte("xyxx"), 1), 0o600))
	const look = "keelson check --data-dir=/var/lib/keelson"
	if out, err := m.Try(look); err == nil || !strings.Contains(out, "checksum") {
		t.Errorf("%s: %v\n%s", look, err, out)
	}
	steps := "set +e\nsystemctl() { echo \"service: $1\"; }\n" + page.Take(t, restoreInDirectory, "systemctl stop keelson")
	if out, err := m.Try(strings.Replace(steps, "keelson.db", "missing.db", 1)); err == nil || strings.Contains(out, "service: start") {
		t.Errorf("keelson is started after a failed restore: %v\n%s", err, out)
	}
	m.Run("mv -T /var/lib/keelson.before /var/lib/keelson")
	m.Run(steps)
	m.Serve(service)
	restored(t, m, etcdctl)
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
