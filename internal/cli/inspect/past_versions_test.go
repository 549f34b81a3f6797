package inspect_test

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestWebContainerCommands follows the page's commands for a namespace and a definition.
func TestWebContainerCommands(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const ns, app, crd = "/registry/namespaces/shop", "/registry/configmaps/shop/app", "/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io"
	const terminating = `"deletionTimestamp":"2026-01-02T03:04:05Z",`
	s.Object(app, "v1", "ConfigMap", "", "") // 2
	s.Object("/registry/test.io/ships/bank/argo", "test.io/v1", "Ship", "", "")
	s.Object(ns, "v1", "Namespace", "", "") // 4
	s.Object(crd, "apiextensions.k8s.io/v1", "CustomResourceDefinition", "", definition)
	s.Object(crd, "apiextensions.k8s.io/v1", "CustomResourceDefinition", `"labels":{"a":"b"},`, definition)
	s.Object(ns, "v1", "Namespace", terminating, `,"spec":{"finalizers":["kubernetes"]}`)
	s.Remove(app)
	s.Object(ns, "v1", "Namespace", terminating, "") // 9
	s.Remove(ns)
	s.Object(ns, "v1", "Namespace", "", "")
	page := clitest.Visit(t, s.Endpoint)
	for _, tt := range []struct {
		key               string
		revision, objects int
		ending            string
	}{{ns, 4, 1, "| kubectl replace"}, {crd, 5, 1, "| kubectl replace"}, {ns, 9, 2, "--apply"}, {ns, 10, 1, "--apply"}} {
		text := page.Get(fmt.Sprintf("/object?key=%s&revision=%d", tt.key, tt.revision))
		found := regexp.MustCompile(`keelson (undelete .*) ` + regexp.QuoteMeta(tt.ending)).FindStringSubmatch(text)
		if found == nil {
			t.Fatalf("revision %d has no command with %s:\n%s", tt.revision, tt.ending, text)
		}
		clitest.Prints(t, clitest.ExitOK, found[1], fmt.Sprint("objects printed: ", tt.objects))
	}
}

func TestRemovedLabelIsAChange(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", `"labels":{"app":"web"},`, "") // 2
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", "", "")
	clitest.Prints(t, clitest.ExitFailed, "diff -n shop -l app=web --revision=2 --from="+s.Endpoint, "app: web")
	clitest.Prints(t, clitest.ExitOK, "log -n shop -l app=web --from="+s.Endpoint, "metadata.labels")
}

// TestLogOfRepair: an old version that is written back does not lend its time to the write.
func TestLogOfRepair(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const key = "/registry/configmaps/shop/a"
	s.Object(key, "v1", "ConfigMap", managed("one", "01"), `,"data":{"0":"1"}`) // 2
	s.Object(key, "v1", "ConfigMap", managed("two", "30"), `,"data":{"0":"2"}`)
	s.Object(key, "v1", "ConfigMap", managed("one", "01"), `,"data":{"0":"1"}`) // 4
	s.Set(key, "damaged")
	s.Object(key, "v1", "ConfigMap", managed("one", "01"), `,"data":{"0":"1"}`) // 6
	clitest.Prints(t, clitest.ExitOK, "log -n shop -o json --from="+s.Endpoint, `{"revision":4,"namespace"`, `{"revision":6,"namespace"`)
}
