package docs

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// TestFleetPage starts a site from a golden image, and retires it.
func TestFleetPage(t *testing.T) {
	t.Parallel()
	const etcdctl = "etcdctl --endpoints=unix:///run/k.sock "
	const service = "keelson --data-dir=/var/lib/keelson --listen-client-urls=unix:///run/k.sock --restore-if-empty --restore-origin=own " +
		"--snapshot-dir=/var/backups/keelson --snapshot-schedule='@every 1s' --machine-name="
	page := docspage.Open(t, "docs/fleet.md", "Retire a site", "A golden image")
	m := docspage.NewMachine(t, []string{"etcdctl"})
	m.Mkdir("/var/lib", "/var/backups", "/run", "/etc")
	status := page.Take(t, "Retire a site", "keelson status")
	serve := func(machine string) {
		server := m.Serve(service + machine)
		if keys := m.Run(etcdctl + "get --prefix ''"); keys != "" {
			t.Errorf("%s starts with data:\n%s", machine, keys)
		}
		m.Run(etcdctl + "put owner " + machine)
		harness.Eventually(t, "a snapshot", func() bool { return strings.Contains(m.Run("ls /var/backups/keelson"), "-2-") })
		m.Run(status + " --timeout=60s --endpoints=unix:///run/k.sock")
		testaid.Must(t, server.Stop())
	}
	serve("builder")
	m.Run(strings.TrimPrefix(page.File(t, "A golden image"), "systemctl stop keelson"))
	serve("site")

	id := strings.TrimSpace(m.Run("cat /var/lib/keelson/snapshot-id"))
	retire := strings.NewReplacer("s3://backups", "/var/backups", "3e643b23110e66d4", id).Replace(page.Take(t, "Retire a site", "keelson snapshot retire"))
	m.Run(retire + " --force --yes")
	if left := m.Run("find /var/backups -type f"); left != "" {
		t.Errorf("these files are left:\n%s", left)
	}
}
