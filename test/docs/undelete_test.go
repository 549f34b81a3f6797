package docs

import (
	"os"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// TestUndeletePage runs the commands of docs/undelete.md that need no API server.
func TestUndeletePage(t *testing.T) {
	t.Parallel()
	page := docspage.Open(t, "docs/undelete.md")
	m := docspage.NewMachine(t, []string{"etcdctl"})
	m.Mkdir("/var/lib", "/run")
	m.Setenv("ETCDCTL_ENDPOINTS", "unix://"+m.Path("/run/k.sock"))
	m.Setenv("PREFIX", "/registry/")
	testaid.Must(t, os.WriteFile(m.Path("/bin/kubectl"), []byte("#!/bin/sh\ncat\n"), 0o700)) // prints its input
	server := m.Serve("keelson --data-dir=/var/lib/keelson --listen-client-urls=unix:///run/k.sock")
	m.Run(`etcdctl put "$PREFIX"namespaces/shop '{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"shop"}}'`)
	m.Run(`etcdctl put "$PREFIX"configmaps/shop/app '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"app","namespace":"shop"}}'`)
	m.Run(`etcdctl del "$PREFIX"configmaps/shop/app && etcdctl del "$PREFIX"namespaces/shop`)
	prints := func(command, kind string) {
		t.Helper()
		if out := m.Run(command); !strings.Contains(out, "kind: "+kind) {
			t.Errorf("%s prints no %s:\n%s", command, kind, out)
		}
	}
	prints(page.Take(t, "Which objects are restored", "keelson undelete ns/shop --include"), "ConfigMap")
	prints(page.Take(t, "Restore with kubectl", "keelson undelete ns/shop"), "Namespace")
	m.Run(page.Take(t, "Before you start", "keelson snapshot save") + " --endpoints=$ETCDCTL_ENDPOINTS && etcdctl compact 5")
	prints("keelson undelete ns/shop --from=now.db", "Namespace")
	page.Leave(t, "TestUndeleteApply of test/apiserver has a control plane", "", "keelson undelete ns/shop --apply")
	page.Leave(t, "TestObjectsPage lists deletions", "", "keelson undelete")
	testaid.Must(t, server.Stop())
}
