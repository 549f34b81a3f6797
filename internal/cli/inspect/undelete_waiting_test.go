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

const deletionBegun = `"deletionTimestamp":"2026-01-02T03:04:05Z",`

// Waiting for a claim to go can erase its volume, so all such advice must mention Retain.
func TestWaitAdviceKeepsData(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const ship, claim, retain = "/registry/test.io/ships/shop/argo", "/registry/persistentvolumeclaims/shop/data", "to Retain now"
	s.Object(ship, "test.io/v1", "Ship", `"uid":"argo",`, "")
	s.Object(claim, "v1", "PersistentVolumeClaim", `"uid":"data",`+ownedByArgo, "") // 3
	s.Object(ship, "test.io/v1", "Ship", `"uid":"argo",`+deletionBegun, "")
	s.Undeletes(ship, "", clitest.ExitFailed, retain)
	s.Undeletes(ship+" --revision=3", "argo", clitest.ExitOK, retain)
	s.Remove(ship)
	s.Object(claim, "v1", "PersistentVolumeClaim", `"uid":"data",`+deletionBegun+ownedByArgo, "")
	s.Undeletes(ship, "argo", clitest.ExitOK, retain)
	s.Undeletes("pvc -n shop", "", clitest.ExitFailed, retain)
	s.Undeletes("pvc/data -n shop --revision=3", "data", clitest.ExitOK, retain)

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
		testaid.Must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
		clitest.Prints(t, clitest.ExitFailed, "undelete pvc/data -n shop --revision=3 --apply --kubeconfig="+file+" --from="+s.Endpoint, "being deleted", retain)
	}
}

func TestUndeleteRecreatedBeforeNamespace(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const namespace, account, app = "/registry/namespaces/shop", "/registry/serviceaccounts/shop/default", "/registry/configmaps/shop/app"
	s.Object(namespace, "v1", "Namespace", "", "")
	s.Deleted("serviceaccounts/shop/default", "v1", "ServiceAccount", "", `,"automountServiceAccountToken":false`) // 3
	s.Deleted("configmaps/shop/app", "v1", "ConfigMap", "", `,"data":{"v":"original"}`)                            // 5
	s.Deleted("serviceaccounts/shop/default", "v1", "ServiceAccount", "", "")
	s.Deleted("configmaps/shop/kube-root-ca.crt", "v1", "ConfigMap", "", "")
	s.Object(account, "v1", "ServiceAccount", "", "")
	s.Object(app, "v1", "ConfigMap", "", `,"data":{"v":"regenerated"}`)
	s.Object("/registry/configmaps/shop/kube-root-ca.crt", "v1", "ConfigMap", "", "")
	s.Object(namespace, "v1", "Namespace", deletionBegun, "")
	for _, key := range []string{account, app, namespace} {
		s.Remove(key)
	}
	from := " --from=" + s.Endpoint
	out := clitest.Prints(t, clitest.ExitOK, "undelete ns/shop --include=earlier"+from, "v: regenerated", "--no-contents",
		"serviceaccount/default -n shop --revision=3", "configmap/app -n shop --revision=5")
	if strings.Contains(out, "kube-root-ca.crt -n shop --revision") {
		t.Error(out)
	}
	s.Undeletes("ns/shop --no-contents", "shop", clitest.ExitOK)
	clitest.Prints(t, clitest.ExitOK, "undelete serviceaccount/default -n shop --revision=3"+from, "automountServiceAccountToken: false")
	clitest.Prints(t, clitest.ExitOK, "undelete configmap/app -n shop --revision=5"+from, "v: original")
	clitest.Prints(t, clitest.ExitFailed, "undelete ns/shop"+applyFlagsFor(t, s), "first delete the object that this run has created") // the mock serves no namespaces
}
