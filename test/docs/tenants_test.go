package docs

import (
	"os"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// TestTenantsPage runs the commands of docs/tenants.md on two servers, each of them twice.
func TestTenantsPage(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	page := docspage.Open(t, "docs/tenants.md")
	addresses := docspage.Addresses(t, 2)
	m := docspage.NewMachine(t, []string{"etcdctl"}, "10.0.0.5", addresses[0], "10.0.0.6", addresses[1], " shop/", " $'\\x2f'shop/")
	m.Mkdir("/var/lib", "/etc/keelson", "/run/keelson")
	ca := docspage.NewAuthority(t)
	link(t, ca.CA, m.Path("ca.crt"))
	link(t, ca.CA, m.Path("/etc/keelson/ca.crt"))
	ca.Issue(m.Path("/etc/keelson/server.crt"), m.Path("/etc/keelson/server.key"), false, addresses...)
	for _, user := range []string{"root", "shop"} {
		ca.Issue(m.Path(user), m.Path(user+".key"), false) // the file's name is the common name
		link(t, m.Path(user), m.Path(user+".crt"))
	}
	settings := page.File(t, "Prepare the server")
	for _, key := range []string{"listen-client-urls:", "cert-file:", "key-file:", "trusted-ca-file:", "client-cert-auth:"} {
		settings += docspage.Command(t, "docs/tls.md", "Serve clients over TLS", key) + "\n"
	}
	second := strings.NewReplacer("10.0.0.5", "10.0.0.6", "keelson.sock", "second.sock").Replace(settings)
	for name, text := range map[string]string{"first": settings, "second": second} {
		testaid.Must(t, os.WriteFile(m.Path(name+".yaml"), []byte(m.Here(text)), 0o600))
		m.Serve("keelson --config-file=" + name + ".yaml --data-dir=/var/lib/" + name)
	}
	m.Export(page.Take(t, "", "export"))
	const here, there = "", "ETCDCTL_ENDPOINTS=https://10.0.0.6:2379 "
	for _, server := range []string{here, there} {
		for _, command := range []string{"user add root --no-password", "user grant-role root root", "auth enable"} {
			m.Run(server + "etcdctl " + command)
		}
	}
	says := func(command, want string, succeeds bool) {
		t.Helper()
		if out, err := m.Try(command); (err == nil) != succeeds || !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			t.Fatalf("%s: %v: %s; want %q", command, err, out, want)
		}
	}
	twice := func(prefix, first, second string) {
		t.Helper()
		command := page.Take(t, "", prefix)
		says(command, first, true)
		says(command, second, true)
	}
	const shop = "ETCDCTL_CERT=shop.crt ETCDCTL_KEY=shop.key etcdctl "
	page.Leave(t, "TestTenants of test/apiserver does", "", "kube-apiserver")
	twice("keelson tenant create", "prefix /shop/, quota 1", "prefix /shop/, quota 1")
	says("keelson tenant create other --quota-bytes=5", "too small", false)
	says("keelson tenant create a/b", "cannot be the name", false)
	m.Run(shop + "put shop/key saved")
	says(shop+"put other 1", "permission denied", false)
	twice("keelson tenant list", "shop /shop/ 1 1", "active")
	backup := page.Take(t, "", "keelson tenant backup")
	says(backup, "1 keys", true)
	says(backup, "already exists", false)
	m.Run("keelson snapshot status shop.db")
	m.Run(shop + "put shop/key later")
	m.Run("keelson snapshot save all.db")
	says("keelson tenant restore shop shop.db", "--force", false)
	twice("keelson tenant restore", "1 keys written", "0 keys written")
	says(shop+"get shop/key", "saved", true)
	says("keelson tenant restore shop all.db --force", "1 keys written", true)
	twice("keelson tenant resume", "active", "active")
	twice("keelson tenant move", "moved tenant shop", "is already at")
	says(there+shop+"get shop/key", "later", true)
	says(shop+"get shop/key", "permission denied", false)
	says(there+"keelson tenant delete shop", "--force", false)
	twice("keelson tenant delete", "its 1 keys", "nothing was deleted")
	says("keelson tenant restore shop shop.db", "1 keys written", true)
	says(shop+"get shop/key", "saved", true)
}
