package cmd

import (
	"regexp"
	"strings"
	"testing"
)

func TestWebOffersOnlyWorkingCommands(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const app, gone, disk = "/registry/configmaps/shop/app", "/registry/configmaps/shop/gone", "/registry/persistentvolumes/disk"
	s.object(app, "v1", "ConfigMap", "", `,"data":{"a":"old"}`)
	s.deleted("configmaps/shop/gone", "v1", "ConfigMap", "", "")
	_, err := s.Compact(t.Context(), 4)
	must(t, err)
	s.object(app, "v1", "ConfigMap", "", "")
	s.object(disk, "v1", "PersistentVolume", "", `,"spec":{}`) // 6
	s.object(disk, "v1", "PersistentVolume", "", `,"spec":{"claimRef":{"namespace":"shop","name":"data","uid":"u"}}`)
	s.object(disk, "v1", "PersistentVolume", `"labels":{"a":"b"},`, `,"spec":{"claimRef":{"namespace":"shop","name":"data","uid":"u"}}`)
	s.deleted("jobs/shop/pay", "batch/v1", "Job", "", `,"status":{"conditions":[{"type":"Complete","status":"True"}]}`)
	s.put("/registry/secrets/shop/db", "k8s:enc:aescbc:v1:key1:\x01\x02")
	s.remove("/registry/secrets/shop/db")
	v := visit(t, s.endpoint)
	for query, offered := range map[string]bool{
		gone: false, disk + "&revision=6": false, "/registry/jobs/shop/pay": false, "/registry/secrets/shop/db": false,
		app + "&revision=2": true, disk + "&revision=7": true,
	} {
		found := regexp.MustCompile(`keelson (undelete .*) (--apply|\| kubectl)`).FindStringSubmatch(v.get("/object?key=" + query))
		if (found != nil) != offered {
			t.Errorf("%s: the command is %q", query, found)
		} else if offered {
			prints(t, exitOK, found[1])
		}
	}
}

func TestWebCommandsForDamagedVersions(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const db, app, again, sealed = "/registry/secrets/shop/db", "/registry/configmaps/shop/app", "/registry/configmaps/shop/again", "/registry/secrets/shop/sealed"
	s.object(db, "v1", "Secret", "", `,"data":{"a":"not base64!"}`) // 2
	s.object(db, "v1", "ConfigMap", "", "")
	s.put(db, `{"apiVersion":"v1","kind":"Secret","metadata":{"name":"other","namespace":"shop"}}`)
	s.object(db, "v1", "Secret", "", "")
	s.object(app, "v1", "ConfigMap", "", `,"data":{"a":"older"}`)
	s.object(app, "v1", "ConfigMap", "", `,"data":{"a":"intact"}`) // 7
	s.object(app, "v1", "ConfigMap", "", `,"data":7`)
	s.put(app, "damaged")
	s.remove(app)
	s.deleted("configmaps/shop/again", "v1", "ConfigMap", "", "")
	s.put(again, "damaged") // the intact version belongs to another object
	s.remove(again)
	s.object(sealed, "v1", "Secret", "", "")
	s.put(sealed, "k8s:enc:aescbc:v1:key1:\x01\x02") // it may be intact, and newer
	s.remove(sealed)

	v := visit(t, s.endpoint)
	for _, query := range []string{db + "&revision=2", db + "&revision=3", db + "&revision=4", again, sealed} {
		v.matches("/object?key="+query, "!keelson undelete")
	}
	page := v.get("/object?key=" + app)
	found := regexp.MustCompile(`keelson (undelete .* --revision=7 .*) --apply(?s:.*)The command restores revision 7`).FindStringSubmatch(page)
	if found == nil {
		t.Fatalf("the page does not offer revision 7:\n%s", page)
	}
	prints(t, exitOK, found[1], "a: intact")
}

func TestWebCommandForRecreatedNamespace(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const namespace, role = "/registry/namespaces/shop", "/registry/clusterroles/reader"
	s.object(namespace, "v1", "Namespace", `"uid":"first",`, "")
	s.object(role, "rbac.authorization.k8s.io/v1", "ClusterRole",
		`"uid":"reader","ownerReferences":[{"apiVersion":"v1","kind":"Namespace","name":"shop","uid":"first"}],`, "")
	s.remove(namespace) // 4
	s.remove(role)
	s.object(namespace, "v1", "Namespace", `"uid":"second",`, "")
	command := func() string {
		page := visit(t, s.endpoint).get("/object?key=" + namespace + "&revision=4")
		found := regexp.MustCompile(`keelson (undelete .*) --apply`).FindStringSubmatch(page)
		if found == nil {
			t.Fatalf("the page has no command:\n%s", page)
		}
		return found[1]
	}
	prints(t, exitOK, command(), "name: reader")
	s.remove(namespace) // without a revision, undelete would reverse this deletion
	if got := command(); !strings.Contains(got, "--revision=3") {
		t.Errorf("after a second deletion, the command is %s", got)
	}
}
