package docs

import (
	"fmt"
	"os"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// newGuide follows the sections that all pages of docs/start share on n machines, which are called cp1, cp2 and so on.
func newGuide(t *testing.T, name string, n int) (*docspage.Page, []*docspage.Host) {
	page, site := docspage.Open(t, name), docspage.NewSite(t)
	page.Leave(t, "test/packages builds and installs the package", "Install", "git clone", "make packages", "dpkg -i")
	var hosts []*docspage.Host
	for i := range n {
		hosts = append(hosts, site.Host(fmt.Sprint("cp", i+1), fmt.Sprint("10.0.0.", i+1)))
	}
	backup := page.Steps(t, "Set up the backup")()
	onAll(hosts, backup)
	onAll(hosts, backup) // people paste it again to correct a key
	onAll(hosts, page.Steps(t, "Get alerted")())
	return page, hosts
}

func awaitHeartbeat(t *testing.T, h *docspage.Host) {
	harness.Eventually(t, "a heartbeat", func() bool { return h.Heartbeats.Load() > 0 })
}

// followKubeadm has kubeadm validate the page's configuration, and uses the endpoints in it. test/node runs kubeadm init with them.
func followKubeadm(t *testing.T, page *docspage.Page, h *docspage.Host) {
	release, err := harness.Kube()
	testaid.Must(t, err)
	step := page.Steps(t, "Start Kubernetes")()
	h.Do(step.With("kubeadm init ", "kubeadm init --help >/dev/null "))
	h.Run(`curl --silent --fail $(grep httpEndpoints: kubeadm.yaml | cut -d'"' -f2)/version`)
	h.Run(`etcdctl --endpoints=$(grep endpoints: kubeadm.yaml | cut -d'"' -f2) get a`)
	if release.Minor() < 35 {
		h.Run("sed -i /httpEndpoints:/d kubeadm.yaml") // as the page says
	}
	// Without a version, kubeadm would ask the internet for the newest.
	h.Run(`echo "kubernetesVersion: $(kubeadm version -o short)" >>kubeadm.yaml; kubeadm config validate --config=kubeadm.yaml`)
	createNamespace(h, "default")
}

// TestStartEdge follows docs/start/edge.md, sets up a second site while the first is off, and then starts over.
func TestStartEdge(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	page, hosts := newGuide(t, "docs/start/edge.md", 2)
	h, next := hosts[0], page.Steps(t, "Start keelson")
	start := next()
	h.Do(start)
	h.Do(page.Steps(t, "Start Kubernetes")())
	page.Leave(t, "there is no k3s", "Start Kubernetes", "curl")
	kine, err := os.ReadFile(harness.Tool(t, "kine"))
	testaid.Must(t, err)
	h.Write("/root/kine", string(kine))
	// k3s parses the endpoint with kine, which exits if it names an etcd.
	h.Run("chmod +x kine; ./kine --endpoint=$(grep ^datastore-endpoint: /etc/rancher/k3s/config.yaml | cut -d' ' -f2)")
	createNamespace(h, "default")
	h.Run("test ! -e /var/lib/keelson/keelson.db-lazy")
	h.Await(page.Steps(t, "Check")())
	h.Await(page.Steps(t, "Rehearse a restore")())
	awaitHeartbeat(t, h)

	const isEmpty = `test -z "$(` + etcdctlOnSocket + `get '' --prefix --keys-only)"`
	h.Run("systemctl stop keelson")
	hosts[1].Do(start)
	hosts[1].Run(isEmpty)

	page.Take(t, "Rehearse a restore", "keelson reset")
	next = docspage.Open(t, "docs/reset.md", "Starting over").Steps(t, "Starting over")
	for range 3 {
		h.Do(next())
	}
	h.Run(isEmpty)
}

// TestStartHA follows docs/start/ha.md.
func TestStartHA(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	page, hosts := newGuide(t, "docs/start/ha.md", 3)
	next := page.Steps(t, "Start keelson")
	hosts[0].Do(next())
	hosts[2].Run("test $(stat -c %a /etc/keelson/token) = 600")
	onAll(hosts, next())
	hosts[0].Await(page.Steps(t, "Check")())
	awaitHeartbeat(t, hosts[0])
	followKubeadm(t, page, hosts[0])
	hasNamespaces(hosts, "default")
}

// createDatabase starts a PostgreSQL that requires keelson's password, and follows the guide's section for it.
func createDatabase(t *testing.T, page *docspage.Page, cp1 *docspage.Host) {
	cp1.StartPostgres()
	cp1.Run("cp /etc/ssl/certs/ca-certificates.crt /etc/keelson/db-ca.crt")
	create := page.Steps(t, "Create the database")()
	cp1.Do(create)
	cp1.Do(create) // a second paste must keep the password
}

// TestStartPostgres follows docs/start/postgres.md.
func TestStartPostgres(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	page, hosts := newGuide(t, "docs/start/postgres.md", 2)
	createDatabase(t, page, hosts[0])
	onAll(hosts, page.Steps(t, "Start keelson")())
	hosts[0].Await(page.Steps(t, "Check")())
	followKubeadm(t, page, hosts[0])
	awaitHeartbeat(t, hosts[0])
	hasNamespaces(hosts, "default")
	hosts[0].Await(page.Steps(t, "Rehearse a restore")())
}
