package cmd

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

func TestMistakenSelections(t *testing.T) {
	t.Parallel()
	s, dir := newKubeStore(t), t.TempDir()
	s.deleted("configmaps/shop/app", "v1", "ConfigMap", "", "")
	from := " -n shop --from=" + s.endpoint
	for _, command := range []string{"get", "diff", "undelete"} {
		prints(t, exitUsage, command+" cm/app --revision=-1"+from, "cannot be negative")
	}
	prints(t, exitFailed, "log --from "+s.save(dir, 3, 6)+" "+s.save(dir, 3, 7), "repeat --from")
}

func TestUndeleteTerminatingNamespace(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const namespace, warning = "/registry/namespaces/shop", "is still being deleted"
	s.object(namespace, "v1", "Namespace", "", "")
	s.object(namespace, "v1", "Namespace", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, "")
	s.undeletes("ns/shop", "shop", exitOK, warning)
	s.remove(namespace)
	if out := prints(t, exitOK, "undelete ns/shop --from="+s.endpoint); strings.Contains(out, warning) {
		t.Error(out)
	}
}

func TestUndeleteWithEverythingCompacted(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.deleted("configmaps/shop/app", "v1", "ConfigMap", "", "")
	_, err := s.Compact(t.Context(), 3)
	must(t, err)
	prints(t, exitFailed, "undelete all"+applyFlagsFor(t, s), "nothing to restore")
	s.undeletes("cm -n shop", "", exitFailed, "nothing to restore", "a backup may have them")
	s.deleted("configmaps/shop/later", "v1", "ConfigMap", "", "")
	s.undeletes("cm -n shop", "later", exitOK, "1 more objects were deleted")
}

func TestReplaceAdviceFitsKind(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.deleted("configmaps/shop/app", "v1", "ConfigMap", `"uid":"first",`, "")
	s.deleted("configmaps/shop/app", "v1", "ConfigMap", `"uid":"second",`, "")
	if out := prints(t, exitOK, "undelete cm/app"+applyFlagsFor(t, s), "replaces nothing"); strings.Contains(out, "pods") || strings.Contains(out, "claim") {
		t.Error(out)
	}
}

func TestReplaceAdviceKeepsData(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	twice := func(key, apiVersion, kind string) {
		s.deleted(key, apiVersion, kind, `"uid":"first",`, "")
		s.deleted(key, apiVersion, kind, `"uid":"second",`, "")
	}
	s.deleted("configmaps/shop/app", "v1", "ConfigMap", "", "")
	twice("namespaces/shop", "v1", "Namespace")
	apply := applyFlagsFor(t, s) // this API server serves no namespaces or claims
	if out := prints(t, exitFailed, "undelete all"+apply, "deleted more than once", "1 created"); testaid.Says(t, out, "first delete") {
		t.Error(out)
	}
	twice("persistentvolumeclaims/shop/data", "v1", "PersistentVolumeClaim")
	twice("test.io/ships/shop/argo", "test.io/v1", "Ship")
	prints(t, exitFailed, "undelete all"+apply, "policy to Retain", "Do not delete a namespace", "may still destroy")
}

func TestTerminatingNamespaceWithClaims(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.object("/registry/namespaces/shop", "v1", "Namespace", "", "")
	s.object("/registry/persistentvolumeclaims/shop/data", "v1", "PersistentVolumeClaim", "", "")
	s.object("/registry/namespaces/shop", "v1", "Namespace", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, "")
	prints(t, exitOK, "undelete ns/shop --from="+s.endpoint, "to Retain now")
	prints(t, exitFailed, "undelete ns/shop"+applyFlagsFor(t, s), "to Retain now")
}

func TestApplyCountsUpdatedAccount(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.deleted("serviceaccounts/shop/default", "v1", "ServiceAccount", "", `,"imagePullSecrets":[{"name":"registry"}]`)
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"resources":[{"name":"serviceaccounts","kind":"ServiceAccount","namespaced":true}]}`)
	}))
	defer api.Close()
	file := filepath.Join(t.TempDir(), "kubeconfig")
	must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
	prints(t, exitOK, "undelete sa/default -n shop --apply --kubeconfig="+file+" --from="+s.endpoint, "0 created, 0 exist, 0 failed, 1 updated")
}

func TestUndeleteReplacedInBackup(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.deleted("configmaps/shop/app", "v1", "ConfigMap", "", `,"data":{"v":"original"}`)
	s.object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", `,"data":{"v":"regenerated"}`)
	s.object("/registry/configmaps/shop/other", "v1", "ConfigMap", "", "")
	s.object("/registry/configmaps/shop/other", "v1", "ConfigMap", "", `,"data":{"v":"changed"}`)
	from := " -n shop --from=" + s.save(t.TempDir(), 6, 1)
	prints(t, exitOK, "undelete cm/app"+from, "v: regenerated", "for the deleted one, use --revision=2")
	prints(t, exitOK, "undelete cm/app --revision=2"+from, "v: original")
	if out := prints(t, exitOK, "undelete cm/other"+from); testaid.Says(t, out, "created again") {
		t.Error(out)
	}
}
