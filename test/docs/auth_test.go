package docs

import (
	"os"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// The sections of docs/auth.md.
const (
	authSwitch  = "Switch it on"
	authApp     = "Add an application"
	authRevoked = "When a right is taken away"
	authLost    = "If the password of root is lost"
	authAfter   = "After a restore or repair"
	authTokens  = "Tokens"
	authGateway = "The JSON gateway"
)

// TestAuthPage runs every command of docs/auth.md on one keelson. It is restarted with
// JWTs, with TLS, and after its password is lost.
func TestAuthPage(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	page := docspage.Open(t, "docs/auth.md")
	address := docspage.Addresses(t, 1)[0]
	m := docspage.NewMachine(t, []string{"etcdctl"}, "10.0.0.5", address, " /app/", " app/")
	m.Setenv("KEELSON_BCRYPT_COST", "4") // at the default cost, a login races etcdctl's deadline on a busy machine
	m.Mkdir("/etc/keelson", "/var/lib", "/run/keelson", "/backup")
	for name, password := range map[string]string{"root": `correct "horse" battery\staple`, "app": "secret of app"} {
		testaid.Must(t, os.WriteFile(m.Path("/etc/keelson/"+name+"-password"), []byte("\ufeff"+password+"\r\n"), 0o600)) // as Notepad saves it
	}
	const socket = " --listen-client-urls=unix:///run/keelson/keelson.sock"
	server := m.Serve("keelson --data-dir=/var/lib/keelson" + socket)
	m.Export(page.Take(t, authSwitch, "export ETCDCTL_ENDPOINTS="))
	m.Run("etcdctl put a 1")
	m.Export(page.Take(t, authSwitch, "password()"))
	m.Export(page.Take(t, authSwitch, "account()"))
	m.Export(page.Take(t, authSwitch, "auth()"))
	add, grant := page.Take(t, authSwitch, "account root | auth user/add"), page.Take(t, authSwitch, "etcdctl user grant-role root")
	enable := page.Take(t, authSwitch, "account root | auth authenticate")
	refused := func(command, said string) {
		t.Helper()
		if out, err := m.Try(command); err == nil || !strings.Contains(out, said) {
			t.Errorf("%s: %v, %s", command, err, out)
		}
	}
	// Joining the lines would set a password that differs from the file's content.
	testaid.Must(t, os.WriteFile(m.Path("/etc/keelson/lines-password"), []byte("\nsecret\n"), 0o600))
	refused(strings.Replace(add, "account root", "account lines", 1), "400")
	m.Run("etcdctl user add root --no-password")
	m.Run(grant)
	refused(enable, "no password user")
	m.Run(page.Take(t, authSwitch, "etcdctl user delete root"))
	// The mistake that the page warns of does not lock root out.
	m.Run("etcdctl user add root --interactive=false < /etc/keelson/root-password")
	m.Run(grant)
	refused(enable, "authentication failed")
	m.Run(page.Take(t, authSwitch, "account root | auth user/changepw"))
	m.Run(enable)
	refused("etcdctl get a", "user name is empty")
	asRoot := page.Take(t, authSwitch, "export ETCDCTL_USER=")
	m.Export(asRoot)
	m.Export(page.Take(t, authApp, "token()"))
	addApp := page.Take(t, authApp, "account app")
	m.Run(": > /etc/keelson/empty-password")
	for _, name := range []string{"missing", "empty"} {
		refused("set +e\n"+strings.Replace(addApp, "account app", "account "+name, 1), "no password")
		refused("etcdctl user get "+name, "user name not found")
	}
	m.Run(addApp)
	for _, command := range []string{"etcdctl role add", "etcdctl role grant-permission", "etcdctl user grant-role app"} {
		m.Run(page.Take(t, authApp, command))
	}
	const asApp = "ETCDCTL_USER=app ETCDCTL_PASSWORD='secret of app' etcdctl "
	m.Run(asApp + "put /app/a 1")
	refused(asApp+"get a", "permission denied")
	if out := m.Run(page.Take(t, authGateway, "curl")); !strings.Contains(out, `"value":"MQ=="`) {
		t.Errorf("the gateway answers %s", out)
	}
	m.Run(page.Take(t, authRevoked, "etcdctl user passwd root") + " --interactive=false <<< changed") // there is no terminal
	refused("etcdctl get a", "authentication failed")
	m.Export("export ETCDCTL_PASSWORD=changed")
	testaid.Must(t, server.Stop())

	ca := docspage.NewAuthority(t)
	ca.Issue(m.Path("token.crt"), m.Path("/etc/keelson/token.key"), false)
	server = m.Serve(page.Take(t, authTokens, "keelson --data-dir=") + socket)
	m.Run(asApp + "get /app/a")
	if status := m.Run("etcdctl auth status"); !strings.Contains(status, "AuthRevision: ") {
		t.Errorf("the status is %s", status)
	}
	testaid.Must(t, server.Stop())

	link(t, ca.CA, m.Path("ca.crt"))
	ca.Issue(m.Path("server.crt"), m.Path("server.key"), false, address)
	server = m.Serve("keelson --data-dir=/var/lib/keelson" + socket + ",https://10.0.0.5:2379 --cert-file=server.crt --key-file=server.key --client-cert-auth --trusted-ca-file=ca.crt")
	ca.Issue(m.Path("root"), m.Path("root.key"), false)
	link(t, m.Path("root"), m.Path("root.crt"))
	m.Run("unset ETCDCTL_ENDPOINTS ETCDCTL_USER ETCDCTL_PASSWORD\n" + page.Take(t, authLost, "etcdctl --endpoints=") + " --interactive=false <<< new") // there is no terminal
	m.Run("ETCDCTL_PASSWORD=new etcdctl user list")
	testaid.Must(t, server.Stop())

	reset := page.Take(t, authLost, "keelson check")
	if out, err := m.Try(reset); err != nil || !strings.Contains(out, "authentication is off") {
		t.Fatalf("the reset: %v, %s", err, out)
	}
	testaid.Must(t, os.WriteFile(m.Path("usual.yaml"), []byte("listen-client-http-urls: unix://"+m.Path("/run/http.sock")+"\n"), 0o600))
	server = m.Serve(page.Take(t, authLost, "keelson --data-dir=") + " --config-file=usual.yaml")
	m.Run("test ! -e /run/http.sock")
	m.Export(asRoot)
	for _, command := range []string{add, grant, enable} {
		m.Run(command)
	}
	if out := m.Run(page.Take(t, authAfter, "etcdctl auth status")); !strings.Contains(out, "Status: true") {
		t.Errorf("afterwards the status is %q", out)
	}
	if out := m.Run("etcdctl get a"); !strings.Contains(out, "1") {
		t.Errorf("afterwards there is %q", out)
	}
	refused("unset ETCDCTL_USER ETCDCTL_PASSWORD\netcdctl get a", "user name is empty")

	// A second reset must not restore the file of the first.
	testaid.Must(t, server.Stop())
	if out, err := m.Try("set +e\n" + reset); err == nil || !strings.Contains(out, "already exists") {
		t.Errorf("a second reset: %v, %s", err, out)
	}
}
