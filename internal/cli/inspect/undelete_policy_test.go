package inspect_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestApplyWaitsForNetworkPolicy: no pods start in a namespace while one of its policies is missing.
func TestApplyWaitsForNetworkPolicy(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const policy = "networkpolicies/shop/deny"
	s.Deleted(policy, "networking.k8s.io/v1", "NetworkPolicy", "", "")
	s.Deleted("configmaps/shop/a", "v1", "ConfigMap", "", "")
	s.Deleted("deployments/other/a", "apps/v1", "Deployment", "", "")
	resources := `{"name":"networkpolicies","kind":"NetworkPolicy","namespaced":true},{"name":"configmaps","kind":"ConfigMap","namespaced":true}`
	for _, o := range [][3]string{
		{"pods", "v1", "Pod"}, {"controllers", "v1", "ReplicationController"}, {"jobs", "batch/v1", "Job"}, {"cronjobs", "batch/v1", "CronJob"},
		{"deployments", "apps/v1", "Deployment"}, {"replicasets", "apps/v1", "ReplicaSet"}, {"statefulsets", "apps/v1", "StatefulSet"},
		{"daemonsets", "apps/v1", "DaemonSet"}, {"test.io/ships", "test.io/v1", "Ship"},
	} {
		s.Deleted(o[0]+"/shop/a", o[1], o[2], "", "")
		resources += fmt.Sprintf(`,{"name":"%ss","kind":%q,"namespaced":true}`, strings.ToLower(o[2]), o[2])
	}
	var allowed atomic.Bool
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/namespaces/") {
			w.WriteHeader(http.StatusNotFound)
		} else if strings.HasSuffix(r.URL.Path, "/networkpolicies") && !allowed.Load() {
			w.WriteHeader(http.StatusForbidden)
		}
		fmt.Fprint(w, `{"resources":[`+resources+`]}`)
	}))
	defer api.Close()
	file := filepath.Join(t.TempDir(), "kubeconfig")
	testaid.Must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
	show := "undelete all -A --from=" + s.Endpoint
	apply := show + " --apply --kubeconfig=" + file
	held := []string{
		"configmap/a -n shop: created", "deployment.apps/a -n other: created", "12 objects: 2 created, 0 exist, 10 failed",
		"pod/a -n shop: failed: not attempted, because pods could run without the missing networkpolicy.networking.k8s.io/deny -n shop",
	}
	clitest.Prints(t, clitest.ExitFailed, apply, held...)
	allowed.Store(true)
	clitest.Prints(t, clitest.ExitOK, apply, "12 created")

	s.Set("/registry/"+policy, "damaged")
	s.Remove("/registry/" + policy)
	clitest.Prints(t, clitest.ExitFailed, apply, append(held, "omit --apply")...)
	clitest.Prints(t, clitest.ExitFailed, show, "objects printed: 11")
}
