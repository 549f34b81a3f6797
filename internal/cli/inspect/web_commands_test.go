package inspect_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestWebOffersOnlyWorkingCommands(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const app, gone, disk = "/registry/configmaps/shop/app", "/registry/configmaps/shop/gone", "/registry/persistentvolumes/disk"
	s.Object(app, "v1", "ConfigMap", "", `,"data":{"a":"old"}`)
	s.Deleted("configmaps/shop/gone", "v1", "ConfigMap", "", "")
	_, err := s.Compact(t.Context(), 4)
	testaid.Must(t, err)
	s.Object(app, "v1", "ConfigMap", "", "")
	s.Object(disk, "v1", "PersistentVolume", "", `,"spec":{}`) // 6
	s.Object(disk, "v1", "PersistentVolume", "", `,"spec":{"claimRef":{"namespace":"shop","name":"data","uid":"u"}}`)
	s.Object(disk, "v1", "PersistentVolume", `"labels":{"a":"b"},`, `,"spec":{"claimRef":{"namespace":"shop","name":"data","uid":"u"}}`)
	s.Deleted("jobs/shop/pay", "batch/v1", "Job", "", `,"status":{"conditions":[{"type":"Complete","status":"True"}]}`)
	s.Set("/registry/secrets/shop/db", "k8s:enc:aescbc:v1:key1:\x01\x02")
	s.Remove("/registry/secrets/shop/db")
	v := clitest.Visit(t, s.Endpoint)
	for query, offered := range map[string]bool{
		gone: false, disk + "&revision=6": false, "/registry/jobs/shop/pay": false, "/registry/secrets/shop/db": false,
		app + "&revision=2": true, disk + "&revision=7": true,
	} {
		found := regexp.MustCompile(`keelson (undelete .*) (--apply|\| kubectl)`).FindStringSubmatch(v.Get("/object?key=" + query))
		if (found != nil) != offered {
			t.Errorf("%s: the command is %q", query, found)
		} else if offered {
			clitest.Prints(t, clitest.ExitOK, found[1])
		}
	}
}

func TestWebCommandsForDamagedVersions(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const db, app, again, sealed = "/registry/secrets/shop/db", "/registry/configmaps/shop/app", "/registry/configmaps/shop/again", "/registry/secrets/shop/sealed"
	s.Object(db, "v1", "Secret", "", `,"data":{"a":"not base64!"}`) // 2
	s.Object(db, "v1", "ConfigMap", "", "")
	s.Set(db, `{"apiVersion":"v1","kind":"Secret","metadata":{"name":"other","namespace":"shop"}}`)
	s.Object(db, "v1", "Secret", "", "")
	s.Object(app, "v1", "ConfigMap", "", `,"data":{"a":"older"}`)
	s.Object(app, "v1", "ConfigMap", "", `,"data":{"a":"intact"}`) // 7
	s.Object(app, "v1", "ConfigMap", "", `,"data":7`)
	s.Set(app, "damaged")
	s.Remove(app)
	s.Deleted("configmaps/shop/again", "v1", "ConfigMap", "", "")
	s.Set(again, "damaged") // the intact version belongs to another object
	s.Remove(again)
	s.Object(sealed, "v1", "Secret", "", "")
	s.Set(sealed, "k8s:enc:aescbc:v1:key1:\x01\x02") // it may be intact, and newer
	s.Remove(sealed)

	v := clitest.Visit(t, s.Endpoint)
	for _, query := range []string{db + "&revision=2", db + "&revision=3", db + "&revision=4", again, sealed} {
		v.Matches("/object?key="+query, "!keelson undelete")
	}
	page := v.Get("/object?key=" + app)
	found := regexp.MustCompile(`keelson (undelete .* --revision=7 .*) --apply(?s:.*)The command restores revision 7`).FindStringSubmatch(page)
	if found == nil {
		t.Fatalf("the page does not offer revision 7:\n%s", page)
	}
	clitest.Prints(t, clitest.ExitOK, found[1], "a: intact")
}

func TestWebCommandForRecreatedNamespace(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const namespace, role = "/registry/namespaces/shop", "/registry/clusterroles/reader"
	s.Object(namespace, "v1", "Namespace", `"uid":"first",`, "")
	s.Object(role, "rbac.authorization.k8s.io/v1", "ClusterRole",
		`"uid":"reader","ownerReferences":[{"apiVersion":"v1","kind":"Namespace","name":"shop","uid":"first"}],`, "")
	s.Remove(namespace) // 4
	s.Remove(role)
	s.Object(namespace, "v1", "Namespace", `"uid":"second",`, "")
	command := func() string {
		page := clitest.Visit(t, s.Endpoint).Get("/object?key=" + namespace + "&revision=4")
		found := regexp.MustCompile(`keelson (undelete .*) --apply`).FindStringSubmatch(page)
		if found == nil {
			t.Fatalf("the page has no command:\n%s", page)
		}
		return found[1]
	}
	clitest.Prints(t, clitest.ExitOK, command(), "name: reader")
	s.Remove(namespace) // without a revision, undelete would reverse this deletion
	if got := command(); !strings.Contains(got, "--revision=3") {
		t.Errorf("after a second deletion, the command is %s", got)
	}
}
