package inspect_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestDeleteAdviceKeepsDependents: a restored owner adopts surviving pods and claims, and a plain deletion would take them along.
func TestDeleteAdviceKeepsDependents(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("deployments/shop/web", "apps/v1", "Deployment", `"uid":"first",`, "")
	s.Deleted("deployments/shop/web", "apps/v1", "Deployment", `"uid":"second",`, "")
	clitest.Prints(t, clitest.ExitOK, "undelete deploy/web"+applyFlagsFor(t, s), "kubectl delete --cascade=orphan")
}

// TestDeleteAdviceStopsJobPods: no Job adopts orphaned pods, so they would run beside the next restore.
func TestDeleteAdviceStopsJobPods(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("jobs/shop/migrate", "batch/v1", "Job", `"uid":"first",`, "")
	s.Deleted("jobs/shop/migrate", "batch/v1", "Job", `"uid":"second",`, "")
	clitest.Prints(t, clitest.ExitOK, "undelete job/migrate"+applyFlagsFor(t, s), "delete its pods as well")
}

func TestPastVersionMentionsDependents(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("statefulsets/shop/db", "apps/v1", "StatefulSet", "", "")
	s.Undeletes("sts/db -n shop --revision=2", "db", clitest.ExitOK, "--revision and --at restore no dependents")
}

// TestApplyReportsReplacedOwner: another program has created an object with the owner's name.
func TestApplyReportsReplacedOwner(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const refs, unlinked = `"ownerReferences":[{"apiVersion":"v1","kind":"ConfigMap","name":"owner","uid":%q}],`, "not linked to configmap/owner"
	s.Deleted("configmaps/shop/child", "v1", "ConfigMap", `"uid":"first",`+fmt.Sprintf(refs, "old"), "")
	for has, want := range map[string]bool{"": true, fmt.Sprintf(refs, "new"): false} {
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/child") {
				fmt.Fprintf(w, `{"metadata":{%s"uid":"second","managedFields":[{"manager":"keelson-undelete"}]}}`, has)
				return
			}
			fmt.Fprint(w, `{"metadata":{"uid":"new"},"resources":[{"name":"configmaps","kind":"ConfigMap","namespaced":true}]}`)
		}))
		t.Cleanup(api.Close)
		file := filepath.Join(t.TempDir(), "kubeconfig")
		testaid.Must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
		out := clitest.Prints(t, clitest.ExitOK, "undelete cm/child -n shop --apply --kubeconfig="+file+" --from="+s.Endpoint)
		if strings.Contains(out, unlinked) != want || want && !strings.Contains(out, "or replaced by another object") {
			t.Errorf("with the references %q:\n%s", has, out)
		}
	}
}

// TestApplyRestoresStrippedOwner: while a second owner exists, the garbage collector only removes
// the reference to the deleted one.
func TestApplyRestoresStrippedOwner(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	put := func(name string, owners ...string) {
		for i, owner := range owners {
			owners[i] = fmt.Sprintf(`{"apiVersion":"v1","kind":"ConfigMap","name":%q,"uid":%[1]q}`, owner)
		}
		s.Object("/registry/configmaps/shop/"+name, "v1", "ConfigMap", fmt.Sprintf(`"uid":%q,"ownerReferences":[%s],`, name, strings.Join(owners, ",")), "")
	}
	put("root")
	put("mid", "root")
	put("leaf", "root", "mid")
	put("released", "root", "mid")
	put("released", "mid")
	s.Remove("/registry/configmaps/shop/root")
	put("leaf", "mid")
	for _, name := range []string{"mid", "leaf", "released"} {
		s.Remove("/registry/configmaps/shop/" + name)
	}
	out := clitest.Prints(t, clitest.ExitOK, "undelete cm/root --dry-run"+applyFlagsFor(t, s),
		"leaf -n shop: would be linked to configmap/mid", "leaf -n shop: would be linked to configmap/root")
	if strings.Contains(out, "released -n shop: would be linked to configmap/root") {
		t.Errorf("a reference that was removed before the deletion is restored:\n%s", out)
	}
}
