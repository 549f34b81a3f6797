package cmd

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

// TestApplyWaitsForNetworkPolicy: no pods start in a namespace while one of its policies is missing.
func TestApplyWaitsForNetworkPolicy(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const policy = "networkpolicies/shop/deny"
	s.deleted(policy, "networking.k8s.io/v1", "NetworkPolicy", "", "")
	s.deleted("configmaps/shop/a", "v1", "ConfigMap", "", "")
	s.deleted("deployments/other/a", "apps/v1", "Deployment", "", "")
	resources := `{"name":"networkpolicies","kind":"NetworkPolicy","namespaced":true},{"name":"configmaps","kind":"ConfigMap","namespaced":true}`
	for _, o := range [][3]string{
		{"pods", "v1", "Pod"}, {"controllers", "v1", "ReplicationController"}, {"jobs", "batch/v1", "Job"}, {"cronjobs", "batch/v1", "CronJob"},
		{"deployments", "apps/v1", "Deployment"}, {"replicasets", "apps/v1", "ReplicaSet"}, {"statefulsets", "apps/v1", "StatefulSet"},
		{"daemonsets", "apps/v1", "DaemonSet"}, {"test.io/ships", "test.io/v1", "Ship"},
	} {
		s.deleted(o[0]+"/shop/a", o[1], o[2], "", "")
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
	must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
	show := "undelete all -A --from=" + s.endpoint
	apply := show + " --apply --kubeconfig=" + file
	held := []string{
		"configmap/a -n shop: created", "deployment.apps/a -n other: created", "12 objects: 2 created, 0 exist, 10 failed",
		"pod/a -n shop: failed: not attempted, because pods could run without the missing networkpolicy.networking.k8s.io/deny -n shop",
	}
	prints(t, exitFailed, apply, held...)
	allowed.Store(true)
	prints(t, exitOK, apply, "12 created")

	s.put("/registry/"+policy, "damaged")
	s.remove("/registry/" + policy)
	prints(t, exitFailed, apply, append(held, "omit --apply")...)
	prints(t, exitFailed, show, "objects printed: 11")
}
