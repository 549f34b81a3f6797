package docs

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/test/internal/docspage"
)

// The sections of docs/clients.md.
const (
	clientsEtcdctl = "etcdctl"
	clientsHTTP    = "HTTP"
	clientsProgram = "In a program of your own"
)

// TestClientsPage runs the commands of docs/clients.md: etcdctl, curl, and a program in Go.
func TestClientsPage(t *testing.T) {
	t.Parallel()
	p := docspage.Open(t, "docs/clients.md")
	address := docspage.Addresses(t, 1)[0]
	m := docspage.NewMachine(t, []string{"etcdctl"}, "127.0.0.1", address)
	installSettings(t, m)
	m.Serve("keelson --config-file=/etc/keelson/keelson.yaml")
	m.Export(p.Take(t, clientsEtcdctl, "export"))
	m.Run(p.Take(t, clientsEtcdctl, "etcdctl put"))
	if out := m.Run(p.Take(t, clientsEtcdctl, "etcdctl get")); !strings.Contains(out, "greeting\n") {
		t.Errorf("the keys are %q", out)
	}
	m.Says(m.Launch(p.Take(t, clientsEtcdctl, "etcdctl watch")), "PUT\ngreeting\nhello\n")
	if out := m.Run(p.Take(t, clientsEtcdctl, "etcdctl endpoint status")); !strings.Contains(out, "3.7.5") {
		t.Errorf("the status is %s", out)
	}
	if out := m.Run(p.Take(t, clientsHTTP, "curl http://127.0.0.1:2381/health")); !strings.Contains(out, `"health":"true"`) {
		t.Errorf("the health is %s", out)
	}
	if out := m.Run(p.Take(t, clientsHTTP, "curl --unix-socket")); !strings.Contains(out, "\netcd_server_has_leader 1\n") {
		t.Errorf("the metrics are %s", out)
	}
	if out := m.Run(p.Take(t, clientsHTTP, "curl --unix-socket")); !strings.Contains(out, `"value":"aGVsbG8="`) {
		t.Errorf("the gateway answers %s", out)
	}
	compileExample(t, p)
}

// compileExample builds the page's program.
func compileExample(t *testing.T, p *docspage.Page) {
	t.Helper()
	var body strings.Builder
	for _, line := range []string{"server, err", "DataDir:", "ListenClientURLs:", "})", "if err", "return err", "}", "defer server", "client, err"} {
		body.WriteString(p.Take(t, clientsProgram, line) + "\n")
	}
	compile(t, `package mine

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/pkg/embed"
)

func serve(ctx context.Context) error {
`+body.String()+`
	if err != nil {
		return err
	}
	return client.Close()
}
`)
}
