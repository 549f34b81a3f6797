package inspect_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestAdvisedEditKeepsName gives the advice to a real shell. Roles may have almost any name.
func TestAdvisedEditKeepsName(t *testing.T) {
	t.Parallel()
	const name = "a'b;echo $(echo run)"
	const owned = `"uid":"role","ownerReferences":[{"apiVersion":"v1","kind":"ConfigMap","name":"owner","uid":"owner"}]`
	s := clitest.NewStore(t)
	s.Object("/registry/configmaps/shop/owner", "v1", "ConfigMap", `"uid":"owner",`, "")
	s.Object("/registry/roles/shop/"+name, "rbac.authorization.k8s.io/v1", "Role", owned+",", "")
	s.Remove("/registry/configmaps/shop/owner")
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, "/owner") {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprintf(w, `{"metadata":{%s},"resources":[{"name":"roles","kind":"Role","namespaced":true},
			{"name":"configmaps","kind":"ConfigMap","namespaced":true}]}`, owned)
	}))
	defer api.Close()
	out := prints(t, clitest.ExitFailed, "undelete cm/owner -n shop --apply --kubeconfig="+kubeconfigFor(t, api)+" --from="+s.Endpoint)
	command := regexp.MustCompile(`kubectl edit .*`).FindString(out)
	got, err := exec.CommandContext(t.Context(), "sh", "-c", `kubectl() { printf '[%s]' "$@"; }; `+command).Output()
	if want := "[edit][role.rbac.authorization.k8s.io/" + name + "][-n][shop]"; err != nil || string(got) != want {
		t.Errorf("%s\ngives %q, %v", out, got, err)
	}
}

// TestCustomNetworkPolicyPrecedesPods: a workload waits for a policy that the API server refuses.
func TestCustomNetworkPolicyPrecedesPods(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	putDeleted(s, "cilium.io/ciliumnetworkpolicies/shop/deny", "cilium.io/v2", "CiliumNetworkPolicy", "", "")
	putDeleted(s, "deployments/shop/web", "apps/v1", "Deployment", "", "")
	var started atomic.Bool
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path := r.URL.Path; {
		case r.Method == http.MethodPost && strings.HasSuffix(path, "/deployments"):
			started.Store(true)
		case r.Method == http.MethodPost:
			w.WriteHeader(http.StatusUnprocessableEntity)
		case strings.HasSuffix(path, "/deny"), strings.HasSuffix(path, "/web"):
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, `{"resources":[{"name":"deployments","kind":"Deployment","namespaced":true},
			{"name":"ciliumnetworkpolicies","kind":"CiliumNetworkPolicy","namespaced":true}]}`)
	}))
	defer api.Close()
	line := "undelete all -n shop --apply --kubeconfig=" + kubeconfigFor(t, api) + " --from=" + s.Endpoint
	prints(t, clitest.ExitFailed, line, "pods could run without")
	if started.Load() {
		t.Error("the Deployment was created")
	}
}
