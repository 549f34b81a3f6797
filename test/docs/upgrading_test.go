package docs

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/config/generated"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// TestReleasedRollback follows the page back to the previous release, from the package's settings and
// from data with a history and snapshots. It then upgrades again.
func TestReleasedRollback(t *testing.T) {
	t.Parallel()
	rollBack(t, false)
}

// TestRollbackWithOptions does the same with TLS, users, encrypted backups and lazy sync.
func TestRollbackWithOptions(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	rollBack(t, true)
}

// turnOptionsOn changes the package's settings, and creates the files that they name unless they exist.
func (m *machine) turnOptionsOn(address string) {
	if _, err := os.Stat(m.Path("/etc/keelson/ca.crt")); err != nil {
		m.Mkdir("/var/backups/continuous")
		ca := docspage.NewAuthority(m.t)
		link(m.t, ca.CA, m.Path("/etc/keelson/ca.crt"))
		ca.Issue(m.Path("/etc/keelson/server.crt"), m.Path("/etc/keelson/server.key"), false, address)
		ca.Issue(m.Path("root"), m.Path("root.key"), false) // the file's name is the common name
		m.Run("age-keygen -o /etc/keelson/backup.key && age-keygen -y /etc/keelson/backup.key > /etc/keelson/backup.pub")
	}
	m.Run(`sed -i 's|^listen-client-urls.*|&,https://127.0.0.1:2379|' /etc/keelson/keelson.yaml
		printf '%s: %s\n' >> /etc/keelson/keelson.yaml client-cert-auth true lazy-sync 1m trusted-ca-file /etc/keelson/ca.crt \
			cert-file /etc/keelson/server.crt key-file /etc/keelson/server.key continuous-backup /var/backups/continuous \
			backup-encrypt-to /etc/keelson/backup.pub backup-identity-file /etc/keelson/backup.key`)
	m.Export("export ETCDCTL_ENDPOINTS=https://127.0.0.1:2379 ETCDCTL_CACERT=/etc/keelson/ca.crt ETCDCTL_CERT=root ETCDCTL_KEY=root.key")
}

func rollBack(t *testing.T, allOptions bool) {
	const service = "keelson --config-file=/etc/keelson/keelson.yaml"
	page := docspage.Open(t, "docs/upgrading.md")
	address := docspage.Addresses(t, 1)[0]
	m := &machine{t: t, Machine: docspage.NewMachine(t, []string{"etcdctl"}, "127.0.0.1", address)}
	m.Link("earlier", harness.PreviousBinary(t))
	m.standIn("dpkg", "ln -sf earlier bin/keelson")
	m.Export("export ETCDCTL_ENDPOINTS=unix:///run/keelson/keelson.sock")
	configure := func() {
		installSettings(t, m.Machine)
		if allOptions {
			m.turnOptionsOn(address)
		}
	}
	configure()
	wantValues := func(want string) {
		t.Helper()
		if got := m.Run("etcdctl get --prefix '' --print-value-only"); got != want {
			t.Fatalf("the values are %q, want %q", got, want)
		}
	}

	m.serve(service + " --snapshot-schedule='@every 1s'")
	if allOptions {
		m.Run("etcdctl user add root --no-password && etcdctl user grant-role root root && etcdctl auth enable")
	}
	for i := range 3 {
		m.Run(fmt.Sprint(`etcdctl put \/registry/configmaps/shop/a `, i)) // the backslash tells Run that this is no path
	}
	m.Run("etcdctl compact --physical 4")
	harness.Eventually(t, "a snapshot", func() bool {
		files, _ := filepath.Glob(m.Path("/var/backups/keelson/keelson-*-4-*"))
		return len(files) > 0
	})
	m.Run("etcdctl put b before")

	m.Run(page.Take(t, "Downgrade", "keelson status") + " --endpoints=$ETCDCTL_ENDPOINTS")
	testaid.Must(t, generated.Set(m.Path("/etc/keelson/keelson.yaml"), [][2]string{{"max-txn-ops", "500"}}))
	m.Run("earlier --config-file=/etc/keelson/keelson.yaml --print-config | grep -x 'max-txn-ops: 500'") // the page needs no step for it
	check, restart, _ := strings.Cut(page.Take(t, "Downgrade", "keelson --check-config"), " && ")
	m.Run(check)
	m.systemctl(restart, service)
	m.systemctl(page.Take(t, "", "systemctl stop"), service)
	m.Run(page.Take(t, "Downgrade", "dpkg "))
	m.systemctl(page.Take(t, "", "systemctl start"), service)
	wantValues("2\nbefore\n")
	m.Run("etcdctl put c after")

	m.Run(page.Take(t, "Upgrade", "keelson snapshot save") + " --endpoints=$ETCDCTL_ENDPOINTS")
	page.Leave(t, "test/packages upgrades the package", "Upgrade", "dpkg ")
	m.Link("keelson", harness.KeelsonBinary(t))
	configure()
	m.systemctl("systemctl restart keelson", service)
	m.Run(page.Take(t, "Upgrade", "curl "))
	m.Run(page.Take(t, "Upgrade", "keelson status") + " --endpoints=$ETCDCTL_ENDPOINTS")
	wantValues("2\nbefore\nafter\n")
	testaid.Must(t, m.server.Stop())
}

// standIn replaces a program by a script.
func (m *machine) standIn(program, script string) {
	// A child writes it: a file that this process has open during a fork cannot be executed.
	testaid.Must(m.t, os.WriteFile(m.Path("script"), []byte("#!/usr/bin/env bash\n"+script+"\n"), 0o600))
	m.Run("install script bin/" + program)
}
