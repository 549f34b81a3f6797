package docs

import (
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// TestReadme follows README.md, starting with the build.
func TestReadme(t *testing.T) {
	t.Parallel()
	page := docspage.Open(t, "README.md")
	page.Leave(t, "it runs the other tests", "Start", "make test")
	page.Leave(t, "TestUndo of test/apiserver has a control plane", "Undo", "$ keelson log", "REVISION", "48230", "48251",
		"$ keelson undo", "Back to", "recreate", "revert", "spec.replicas", "Writers:", "kubectl:", "Apply")
	address := docspage.Addresses(t, 1)[0]
	m := docspage.NewMachine(t, []string{"etcdctl"})
	// README.md starts keelson without flags, but the default port and directory may be
	// in use here.
	m.Setenv("KEELSON_LISTEN_CLIENT_URLS", "http://"+address+":2379")
	m.Setenv("KEELSON_DATA_DIR", m.Path("/default.keelson"))
	m.Setenv("ETCDCTL_ENDPOINTS", "http://"+address+":2379")
	root, err := harness.Root()
	testaid.Must(t, err)
	m.Dir = root
	m.Serve(page.Take(t, "Start", "make build && bin/keelson"))
	m.Run(page.Take(t, "Start", "etcdctl put"))
	if out := m.Run(page.Take(t, "Start", "etcdctl get")); out != "greeting\nhello\n" {
		t.Errorf("it prints %q", out)
	}
}
