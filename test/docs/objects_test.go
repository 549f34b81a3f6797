package docs

import (
	"fmt"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// The sections of docs/objects.md.
const (
	objectsTop   = "Inspecting objects"
	objectsWhere = "Where they look"
	objectsBack  = "Further back"
	objectsNames = "Names"
	objectsFix   = "A damaged object"
)

// TestObjectsPage runs every command of docs/objects.md. test/apiserver tests what
// kube-apiserver stores and how it handles manifests.
func TestObjectsPage(t *testing.T) {
	t.Parallel()
	page := docspage.Open(t, "docs/objects.md")
	m := docspage.NewMachine(t, []string{"etcdctl"}, "http://10.0.0.1:2379", "$ETCDCTL_ENDPOINTS", "48230", "9", "/registry/", "${PREFIX}")
	m.Mkdir("/var/lib", "/run/keelson", "/backup")
	m.Setenv("ETCDCTL_ENDPOINTS", "unix://"+m.Path("/run/keelson/keelson.sock"))
	server := m.Serve("keelson --data-dir=/var/lib/keelson --listen-client-urls=unix:///run/keelson/keelson.sock")
	put := func(key, kind, metadata string) {
		name := key[strings.LastIndex(key, "/")+1:]
		version := "v1"
		if kind == "Deployment" {
			version = "apps/v1"
		}
		m.Run(fmt.Sprintf(`etcdctl put "$PREFIX"%s '{"apiVersion":"%s","kind":"%s","metadata":{%s"name":"%s"}}'`, key, version, kind, metadata, name))
	}
	m.Setenv("PREFIX", "/registry/")
	put("namespaces/shop", "Namespace", "")
	for _, image := range []string{"1", "2"} {
		put("deployments/shop/web", "Deployment", `"namespace":"shop","labels":{"image":"`+image+`"},`)
	}
	m.Run("etcdctl put config/app plain")
	says := func(section, command string, want ...string) {
		t.Helper()
		out, err := m.Try(page.Take(t, section, command))
		for _, text := range want {
			if !strings.Contains(out, text) {
				t.Errorf("%s: %v, and not %q:\n%s", command, err, text, out)
			}
		}
	}
	says(objectsTop, "keelson get deploy/web", "kind: Deployment", "image: \"2\"")
	says(objectsTop, "keelson ls", "deployment.apps/web")
	says(objectsTop, "keelson log", "created", `metadata.labels.image: "1" → "2"`)
	says(objectsTop, "keelson log -A", "created\n", "   metadata.labels.image")
	says(objectsTop, "keelson top --objects", "deployment.apps/web", "GROWTH")
	says(objectsTop, "keelson diff", "no revision known to be")
	says(objectsTop, "keelson top --writes", "deployments.apps")
	says(objectsTop, "keelson top", "deployments.apps")
	says(objectsTop, "keelson check", "2 objects, revision 5: all is well")
	says(objectsNames, "keelson get --raw", "plain")
	says(objectsNames, "keelson ls --raw", "config/app")

	m.Run("keelson snapshot save backup.db --endpoints=$ETCDCTL_ENDPOINTS")
	m.Run("cp backup.db /backup/")
	put("namespaces/shop", "Namespace", `"deletionTimestamp":"2026-01-02T03:04:05Z",`) // as at the begin of its deletion
	m.Run(`etcdctl del "$PREFIX"deployments/shop/web`)
	m.Run(`etcdctl del "$PREFIX"namespaces/shop`)
	says(objectsTop, "keelson undelete", "namespace/shop", "deleted with 1 object")
	says(objectsWhere, "keelson diff", "-kind: Deployment")
	says(objectsBack, "keelson log", "created", "deleted")

	put("configmaps/shop/app", "ConfigMap", `"namespace":"shop","uid":"same",`) // revision 9
	m.Run("etcdctl put /registry/configmaps/shop/app damaged")
	if out, err := m.Try("keelson check --objects"); err == nil || !strings.Contains(out, "docs/objects.md#a-damaged-object") {
		t.Errorf("check of a damaged object: %v\n%s", err, out)
	}
	page.Leave(t, "followDamageAdvice of test/apiserver runs them", objectsFix, "kubectl get --raw", "kubectl get --raw")
	m.Run(page.Take(t, objectsFix, "keelson snapshot save"))
	says(objectsFix, "keelson log", "\n9 ", "\n10 ")
	m.Run(page.Take(t, objectsFix, "keelson get"))
	m.Run("keelson check --objects")
	m.Run("keelson get cm/app -n shop | grep 'uid: same'")
	m.Run("etcdctl del /registry/configmaps/shop/app")

	m.Run(`etcdctl put "$PREFIX"ranges/servicenodeports damaged`)
	if out, err := m.Try("keelson check --objects"); err == nil || !strings.Contains(out, "docs/objects.md#a-damaged-record") {
		t.Errorf("check of a damaged record: %v\n%s", err, out)
	}
	m.Run(page.Take(t, "A damaged record", "ETCDCTL_ENDPOINTS="))

	testaid.Must(t, server.Stop())
	says(objectsWhere, "keelson ls", "no objects found at revision 14")
}
