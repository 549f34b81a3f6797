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

func TestMistakenSelections(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	s.Deleted("configmaps/shop/app", "v1", "ConfigMap", "", "")
	from := " -n shop --from=" + s.Endpoint
	for _, command := range []string{"get", "diff", "undelete"} {
		clitest.Prints(t, clitest.ExitUsage, command+" cm/app --revision=-1"+from, "cannot be negative")
	}
	clitest.Prints(t, clitest.ExitFailed, "log --from "+s.Save(dir, 3, 6)+" "+s.Save(dir, 3, 7), "repeat --from")
}

func TestUndeleteTerminatingNamespace(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const namespace, warning = "/registry/namespaces/shop", "is still being deleted"
	s.Object(namespace, "v1", "Namespace", "", "")
	s.Object(namespace, "v1", "Namespace", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, "")
	s.Undeletes("ns/shop", "shop", clitest.ExitOK, warning)
	s.Remove(namespace)
	if out := clitest.Prints(t, clitest.ExitOK, "undelete ns/shop --from="+s.Endpoint); strings.Contains(out, warning) {
		t.Error(out)
	}
}

func TestUndeleteWithEverythingCompacted(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("configmaps/shop/app", "v1", "ConfigMap", "", "")
	_, err := s.Compact(t.Context(), 3)
	testaid.Must(t, err)
	clitest.Prints(t, clitest.ExitFailed, "undelete all"+applyFlagsFor(t, s), "nothing to restore")
	s.Undeletes("cm -n shop", "", clitest.ExitFailed, "nothing to restore", "a backup may have them")
	s.Deleted("configmaps/shop/later", "v1", "ConfigMap", "", "")
	s.Undeletes("cm -n shop", "later", clitest.ExitOK, "1 more objects were deleted")
}

func TestReplaceAdviceFitsKind(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("configmaps/shop/app", "v1", "ConfigMap", `"uid":"first",`, "")
	s.Deleted("configmaps/shop/app", "v1", "ConfigMap", `"uid":"second",`, "")
	if out := clitest.Prints(t, clitest.ExitOK, "undelete cm/app"+applyFlagsFor(t, s), "replaces nothing"); strings.Contains(out, "pods") || strings.Contains(out, "claim") {
		t.Error(out)
	}
}

func TestReplaceAdviceKeepsData(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	twice := func(key, apiVersion, kind string) {
		s.Deleted(key, apiVersion, kind, `"uid":"first",`, "")
		s.Deleted(key, apiVersion, kind, `"uid":"second",`, "")
	}
	s.Deleted("configmaps/shop/app", "v1", "ConfigMap", "", "")
	twice("namespaces/shop", "v1", "Namespace")
	apply := applyFlagsFor(t, s) // this API server serves no namespaces or claims
	if out := clitest.Prints(t, clitest.ExitFailed, "undelete all"+apply, "deleted more than once", "1 created"); testaid.Says(t, out, "first delete") {
		t.Error(out)
	}
	twice("persistentvolumeclaims/shop/data", "v1", "PersistentVolumeClaim")
	twice("test.io/ships/shop/argo", "test.io/v1", "Ship")
	clitest.Prints(t, clitest.ExitFailed, "undelete all"+apply, "policy to Retain", "Do not delete a namespace", "may still destroy")
}

func TestTerminatingNamespaceWithClaims(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/namespaces/shop", "v1", "Namespace", "", "")
	s.Object("/registry/persistentvolumeclaims/shop/data", "v1", "PersistentVolumeClaim", "", "")
	s.Object("/registry/namespaces/shop", "v1", "Namespace", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, "")
	clitest.Prints(t, clitest.ExitOK, "undelete ns/shop --from="+s.Endpoint, "to Retain now")
	clitest.Prints(t, clitest.ExitFailed, "undelete ns/shop"+applyFlagsFor(t, s), "to Retain now")
}

func TestApplyCountsUpdatedAccount(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("serviceaccounts/shop/default", "v1", "ServiceAccount", "", `,"imagePullSecrets":[{"name":"registry"}]`)
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"resources":[{"name":"serviceaccounts","kind":"ServiceAccount","namespaced":true}]}`)
	}))
	defer api.Close()
	file := filepath.Join(t.TempDir(), "kubeconfig")
	testaid.Must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
	clitest.Prints(t, clitest.ExitOK, "undelete sa/default -n shop --apply --kubeconfig="+file+" --from="+s.Endpoint, "0 created, 0 exist, 0 failed, 1 updated")
}

func TestUndeleteReplacedInBackup(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("configmaps/shop/app", "v1", "ConfigMap", "", `,"data":{"v":"original"}`)
	s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", `,"data":{"v":"regenerated"}`)
	s.Object("/registry/configmaps/shop/other", "v1", "ConfigMap", "", "")
	s.Object("/registry/configmaps/shop/other", "v1", "ConfigMap", "", `,"data":{"v":"changed"}`)
	from := " -n shop --from=" + s.Save(t.TempDir(), 6, 1)
	clitest.Prints(t, clitest.ExitOK, "undelete cm/app"+from, "v: regenerated", "for the deleted one, use --revision=2")
	clitest.Prints(t, clitest.ExitOK, "undelete cm/app --revision=2"+from, "v: original")
	if out := clitest.Prints(t, clitest.ExitOK, "undelete cm/other"+from); testaid.Says(t, out, "created again") {
		t.Error(out)
	}
}
