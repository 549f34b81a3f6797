package docs

import (
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// TestKineHostPages checks what it can without k0s and vcluster: that the configuration is
// YAML, and that the image gets keelson under the name that selects kine's flags.
func TestKineHostPages(t *testing.T) {
	t.Parallel()
	k0s := docspage.Open(t, "docs/kubernetes/k0s.md")
	k0s.Leave(t, "TestStartEdge runs it", "k0s", "keelson reset")
	testaid.Must(t, yaml.Unmarshal([]byte(k0s.File(t, "k0s")), new(map[string]any)))
	if file := docspage.Open(t, "docs/kubernetes/vcluster.md").File(t, "vcluster"); !strings.HasSuffix(file, "/kine\n") {
		t.Errorf("the image is built by\n%s", file)
	}
}

// TestKinePage runs the commands of docs/kine.md, and starts a real kine afterwards.
func TestKinePage(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	page := docspage.Open(t, "docs/kine.md")
	m := docspage.NewMachine(t, []string{"etcdctl", "kine"})
	m.Mkdir("/run")
	here := strings.NewReplacer("sqlite://", "sqlite://"+m.Root)
	const etcdctl = "etcdctl --endpoints=unix:///run/kine.sock "
	command := here.Replace(page.Take(t, "", "keelson kine --endpoint"))
	m.Run(page.Take(t, "", "keelson kine --help"))
	page.Leave(t, "it only names the command, whose defaults listen on all interfaces", "", "keelson kine")
	server := m.Serve(command)
	m.Says(server, "if you expected data, check --endpoint")
	m.Run(etcdctl + "put greeting hello")
	testaid.Must(t, server.Stop())
	m.Run(here.Replace(page.Take(t, "The way back", "keelson export")))
	m.Says(m.Launch(command[len("keelson "):]), "Kine available")
	if got := m.Run(etcdctl + "get greeting --print-value-only"); got != "hello\n" {
		t.Errorf("kine has %q", got)
	}
}
