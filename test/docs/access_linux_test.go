package docs

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// tlsServer is a server whose kube-apiserver connects as docs/tls.md says.
type tlsServer struct {
	*docspage.Host
	issueServer, issueClient docspage.Block
}

func newTLSServer(t *testing.T, page *docspage.Page) tlsServer {
	h := docspage.NewSite(t).Host("cp1", "10.0.0.5")
	h.Run("systemctl enable --now keelson")
	h.StartKubernetes()
	next := page.Steps(t, "Make certificates")
	h.Do(next())
	s := tlsServer{Host: h, issueServer: next(), issueClient: next()}
	h.Do(s.issueServer)
	h.Do(s.issueClient)
	next = page.Steps(t, "Serve clients over TLS")
	for range 4 {
		h.Do(next())
	}
	h.ConnectKubernetes(next().Text)
	h.Do(next())
	return s
}

// TestTLSPage connects a real kube-apiserver over TLS, renews a certificate, and rotates the CA. Kubernetes works after every step.
func TestTLSPage(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	page := docspage.Open(t, "docs/tls.md")
	s := newTLSServer(t, page)
	const get = "cd keelson-ca; curl -sS --cacert /etc/keelson/ca.crt https://10.0.0.5:2379/health "
	// curl reads the alert, or fails to write. Other codes mean that the server is down, or that a file is wrong.
	const isRefused = ` && code=0 || code=$?; echo $code | grep -xE '16|35|55|56'`
	s.Run(get + isRefused)

	next := page.Steps(t, "Renew a certificate")
	s.Do(s.issueServer.With("365", "999"))
	s.Do(next())
	s.Until("openssl s_client -connect 10.0.0.5:2379 </dev/null 2>/dev/null | openssl x509 -checkend $((900 * 86400))")
	s.Await(next())

	s.Run("cp keelson-ca/kube-apiserver.crt keelson-ca/old.crt; cp keelson-ca/kube-apiserver.key keelson-ca/old.key")
	const asOld = get + "--cert old.crt --key old.key"
	next = page.Steps(t, "Rotate the CA")
	s.Do(next())
	s.Do(next())
	s.RestartKubernetes()
	s.Do(s.issueServer)
	s.Do(s.issueClient)
	s.Do(next())
	s.RestartKubernetes()
	s.Run(asOld)
	s.Do(next())
	s.RestartKubernetes()
	s.Do(next())
	s.Run(asOld + isRefused)

	s.Do(page.Steps(t, "Certificates for a cluster")())
	s.Run("cd keelson-ca; openssl verify -CAfile peer-ca.crt -purpose sslclient a-peer.crt")
	s.Run("cd keelson-ca; openssl verify -CAfile peer-ca.crt -purpose sslserver -verify_ip 10.0.0.1 a-peer.crt")
}

// TestAuthPage turns authentication on below a real kube-apiserver.
func TestAuthPage(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	page := docspage.Open(t, "docs/auth.md")
	s := newTLSServer(t, docspage.Open(t, "docs/tls.md", "Make certificates", "Serve clients over TLS"))
	s.Do(s.issueClient.With("name=kube-apiserver", "name=root"))
	refused := func(command, message string) {
		t.Helper()
		if out, err := s.Type(command); err == nil || !strings.Contains(out, message) {
			t.Errorf("%s: %v, %s", command, err, out)
		}
	}

	next := page.Steps(t, "Turn it on")
	s.Do(next())
	addUsers, enable := next(), next()
	s.Do(addUsers.With("root kube-apiserver;", "root;", "User kube-apiserver created\nRole root is granted to user kube-apiserver\n", ""))
	s.Until("kubectl get --raw /readyz/etcd")
	refused(enable.Text, `no user is named "kube-apiserver"`)
	s.Do(docspage.Block{Text: addUsers.With("root kube-apiserver;", "kube-apiserver;").Text})
	s.Await(enable) // the server may have just started
	s.Await(next())
	s.Refuses(etcdctlOnSocket+"get a", "user name is empty")

	// A later mistake, and the page's way out.
	s.Do(docspage.Block{Text: "etcdctl user revoke-role kube-apiserver root"})
	s.Refuses("kubectl create configmap locked", "permission denied")
	s.Do(next())
	s.Run("kubectl create configmap open")
	refused(enable.Text, "grant it the role root")
	s.Do(docspage.Block{Text: "etcdctl user grant-role kube-apiserver root"})
	s.Do(enable)

	next = page.Steps(t, "Add an application")
	s.Do(next())
	s.Do(next())
	refused("ETCDCTL_USER=app ETCDCTL_PASSWORD=$(cat app-password) etcdctl get /registry/", "permission denied")

	s.Do(page.Steps(t, "If you are locked out")())
	s.Run("ETCDCTL_USER=app ETCDCTL_PASSWORD=$(cat keelson-ca/app-password) " + etcdctlOnSocket + "get /app/greeting")
	s.Do(page.Steps(t, "After a restore or repair")())

	gateway := page.Steps(t, "The JSON gateway")()
	s.Do(gateway)
	s.Do(page.Steps(t, "Tokens")())
	s.Run("cd /etc/keelson; openssl ecparam -name prime256v1 -genkey -noout -out token.key; chown keelson token.key; systemctl restart keelson")
	s.Do(gateway)
	s.Do(docspage.Block{Text: `login=$(printf '{"name":"app","password":"%s"}' "$(cat app-password)")
		curl -sS --unix-socket /run/keelson/keelson.sock http://localhost/v3/auth/authenticate -d "$login"`, Output: `…"token":"eyJ…`})
}
