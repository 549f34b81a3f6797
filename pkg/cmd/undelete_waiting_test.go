package cmd

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const deletionBegun = `"deletionTimestamp":"2026-01-02T03:04:05Z",`

// Waiting for a claim to go can erase its volume, so all such advice must mention Retain.
func TestWaitAdviceKeepsData(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const ship, claim, retain = "/registry/test.io/ships/shop/argo", "/registry/persistentvolumeclaims/shop/data", "to Retain now"
	s.object(ship, "test.io/v1", "Ship", `"uid":"argo",`, "")
	s.object(claim, "v1", "PersistentVolumeClaim", `"uid":"data",`+ownedByArgo, "") // 3
	s.object(ship, "test.io/v1", "Ship", `"uid":"argo",`+deletionBegun, "")
	s.undeletes(ship, "", exitFailed, retain)
	s.undeletes(ship+" --revision=3", "argo", exitOK, retain)
	s.remove(ship)
	s.object(claim, "v1", "PersistentVolumeClaim", `"uid":"data",`+deletionBegun+ownedByArgo, "")
	s.undeletes(ship, "argo", exitOK, retain)
	s.undeletes("pvc -n shop", "", exitFailed, retain)
	s.undeletes("pvc/data -n shop --revision=3", "data", exitOK, retain)

	for _, terminating := range []string{"/api/v1/namespaces/shop", "/api/v1/namespaces/shop/persistentvolumeclaims/data"} {
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == terminating {
				fmt.Fprint(w, `{"metadata":{`+deletionBegun+`"uid":"data"}}`)
			} else {
				fmt.Fprint(w, `{"resources":[{"name":"persistentvolumeclaims","kind":"PersistentVolumeClaim","namespaced":true}]}`)
			}
		}))
		t.Cleanup(api.Close)
		file := filepath.Join(t.TempDir(), "kubeconfig")
		must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
		prints(t, exitFailed, "undelete pvc/data -n shop --revision=3 --apply --kubeconfig="+file+" --from="+s.endpoint, "being deleted", retain)
	}
}

func TestUndeleteRecreatedBeforeNamespace(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const namespace, account, app = "/registry/namespaces/shop", "/registry/serviceaccounts/shop/default", "/registry/configmaps/shop/app"
	s.object(namespace, "v1", "Namespace", "", "")
	s.deleted("serviceaccounts/shop/default", "v1", "ServiceAccount", "", `,"automountServiceAccountToken":false`) // 3
	s.deleted("configmaps/shop/app", "v1", "ConfigMap", "", `,"data":{"v":"original"}`)                            // 5
	s.deleted("serviceaccounts/shop/default", "v1", "ServiceAccount", "", "")
	s.deleted("configmaps/shop/kube-root-ca.crt", "v1", "ConfigMap", "", "")
	s.object(account, "v1", "ServiceAccount", "", "")
	s.object(app, "v1", "ConfigMap", "", `,"data":{"v":"regenerated"}`)
	s.object("/registry/configmaps/shop/kube-root-ca.crt", "v1", "ConfigMap", "", "")
	s.object(namespace, "v1", "Namespace", deletionBegun, "")
	for _, key := range []string{account, app, namespace} {
		s.remove(key)
	}
	from := " --from=" + s.endpoint
	out := prints(t, exitOK, "undelete ns/shop --include=earlier"+from, "v: regenerated", "--no-contents",
		"serviceaccount/default -n shop --revision=3", "configmap/app -n shop --revision=5")
	if strings.Contains(out, "kube-root-ca.crt -n shop --revision") {
		t.Error(out)
	}
	s.undeletes("ns/shop --no-contents", "shop", exitOK)
	prints(t, exitOK, "undelete serviceaccount/default -n shop --revision=3"+from, "automountServiceAccountToken: false")
	prints(t, exitOK, "undelete configmap/app -n shop --revision=5"+from, "v: original")
	prints(t, exitFailed, "undelete ns/shop"+applyFlagsFor(t, s), "first delete the object that this run has created") // the mock serves no namespaces
}
