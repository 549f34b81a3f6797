package docs

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/test/internal/docspage"
)

// TestKinePage runs the commands of docs/kine.md, and starts a real kine afterwards.
func TestKinePage(t *testing.T) {
	t.Parallel()
	page := docspage.Open(t, "docs/kine.md")
	m := docspage.NewMachine(t, []string{"etcdctl", "kine"})
	m.Mkdir("/run")
	here := strings.NewReplacer("sqlite://", "sqlite://"+m.Root)
	const etcdctl = "etcdctl --endpoints=unix:///run/kine.sock "
	command := here.Replace(page.Take(t, "", "keelson kine"))
	server := m.Serve(command)
	m.Run(etcdctl + "put greeting hello")
	check(t, server.Stop())
	m.Run(here.Replace(page.Take(t, "The way back", "keelson export")))
	m.Says(m.Launch(command[len("keelson "):]), "Kine available")
	if got := m.Run(etcdctl + "get greeting --print-value-only"); got != "hello\n" {
		t.Errorf("kine has %q", got)
	}
}
