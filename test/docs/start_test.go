package docs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// TestStartEdge follows docs/start/edge.md, sets up a second site while the first is off, and then loses the disk.
func TestStartEdge(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	g := newGuide(t, "docs/start/edge.md", 2)
	m, called := g.machines[0], g.heartbeat()
	m.Run(g.page.File(t, "Start keelson"))
	start := g.page.File(t, "Start keelson")
	m.service(start)
	m.Run(g.page.File(t, "Start Kubernetes"))
	g.page.Leave(t, "there is no k3s", "Start Kubernetes", "curl")
	const endpoint = "$(grep ^datastore-endpoint: /etc/rancher/k3s/config.yaml | cut -d' ' -f2)"
	m.Link("kine", harness.Tool(t, "kine"))
	m.Run("kine --endpoint=" + endpoint) // k3s parses it with kine, which exits if it names an etcd
	m.createNamespace(endpoint)
	m.Run("test -e /var/lib/keelson/keelson.db-lazy")
	g.shows("Check")
	g.shows("Rehearse a restore")
	called()

	m.server.Kill()
	second := g.machines[1]
	second.service(start)
	second.Ready(second.server)
	if keys := second.Run("etcdctl get '' --prefix --keys-only"); keys != "" {
		t.Errorf("the second site has the first one's keys:\n%s", keys)
	}

	m.Run("rm -r /var/lib/keelson /var/backups/keelson && mkdir /var/backups/keelson")
	m.Export("export KEELSON_MACHINE_NAME=replacement")
	m.Run(g.page.Take(t, "Rehearse a restore", "keelson restore") + " --yes")
	m.service(start)
	m.has("/registry/namespaces/default")
	if out := m.Run(g.page.Take(t, "Rehearse a restore", "keelson ls")); !strings.Contains(out, "namespace/default") {
		t.Errorf("after the loss of the disk:\n%s", out)
	}

	m.server.Kill()
	m.Run(g.page.Take(t, "Rehearse a restore", "keelson reset") + " --yes")
	m.service(start)
	m.Ready(m.server)
	if keys := m.Run("etcdctl get '' --prefix --keys-only"); keys != "" {
		t.Errorf("after the reset:\n%s", keys)
	}
}

// TestStartHA follows docs/start/ha.md.
func TestStartHA(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	g := newGuide(t, "docs/start/ha.md", 3)
	cp1, cp3 := g.machines[0], g.machines[2]
	cp1.Run(g.page.File(t, "Start keelson"))
	if mode := cp3.Run("stat -c %a /etc/keelson/token"); mode != "600\n" {
		t.Errorf("the token file has the mode %s", mode)
	}
	called := g.heartbeat()
	g.page.Leave(t, "it needs root: TestGuide of test/controlplanes runs it", "Start keelson", "keelson join")
	for _, m := range g.machines {
		m.service("systemctl enable --now --no-block keelson", "--name="+m.name, "--listen-peer-urls=https://"+m.address+":2380",
			"--token-file=/etc/keelson/token --cluster-size=3 --join=https://10.0.0.1:2380,https://10.0.0.2:2380,https://10.0.0.3:2380")
	}
	for _, m := range g.machines {
		m.Ready(m.server)
	}
	g.shows("Check")
	called()
	g.kubeadm()
	cp3.has("/registry/namespaces/default")
}

// TestStartPostgres follows docs/start/postgres.md, on a server that requires keelson's password.
func TestStartPostgres(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	g, ca := newGuide(t, "docs/start/postgres.md", 2), docspage.NewAuthority(t)
	cp1, db := g.machines[0], docspage.StartDatabase(t, ca, g.database)
	const rules = "local all all trust\nhostssl all administrator all trust\nhostssl all keelson all scram-sha-256\n"
	testaid.Must(t, os.WriteFile(filepath.Join(db.Dir, "data", "pg_hba.conf"), []byte(rules), 0o600))
	bin, err := db.Query("SELECT setting FROM pg_config WHERE name = 'BINDIR' AND pg_reload_conf()")
	testaid.Must(t, err)
	cp1.Link("psql", bin[0]+"/psql")
	_, err = db.Query(asAdministrator)
	testaid.Must(t, err)

	link(t, ca.CA, cp1.Path("/etc/keelson/db-ca.crt"))
	called := g.heartbeat()
	create := g.page.File(t, "Create the database")
	cp1.Run(create + create) // a second paste must keep the password
	start := g.page.File(t, "Start keelson")
	for _, m := range g.machines {
		m.service(start)
	}
	g.shows("Check")
	g.kubeadm()
	called()
	g.machines[1].has("/registry/namespaces/default")
	g.shows("Rehearse a restore")
}
