package inspect_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v2"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestUndeleteJobRunsOnce: a restored Job disowns its old pods, so they would run beside its new ones.
func TestUndeleteJobRunsOnce(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const owned = `"ownerReferences":[{"apiVersion":"batch/v1","kind":"Job","name":"pay","uid":"j","controller":true}],`
	s.Deleted("jobs/shop/pay", "batch/v1", "Job", `"uid":"j",`, "")
	s.Deleted("pods/shop/first", "v1", "Pod", `"uid":"1",`+owned, `,"status":{"phase":"Failed"}`)
	s.Deleted("pods/shop/second", "v1", "Pod", `"uid":"2",`+owned, "")
	s.Undeletes("-n shop job/pay --include=all", "pay", clitest.ExitOK, "2 Pod (would run in addition to the pods of their Job")
	s.Undeletes("-n shop pod/first --include=finished", "first", clitest.ExitOK)
}

func TestUndeleteKeepsTextAfterByteOrderMark(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("configmaps/shop/a", "v1", "ConfigMap", "", `,"data":{"a":"\ufeffa\u200f","b":"b\u200f"}`)
	out := s.Undeletes("-n shop cm/a", "a", clitest.ExitOK)
	var got struct{ Data map[string]string }
	testaid.Must(t, yaml.Unmarshal([]byte(out), &got))
	if got.Data["a"] != "\ufeffa\u200f" || got.Data["b"] != "b\u200f" || strings.Contains(out, "\u200f") {
		t.Errorf("got %q", out)
	}
}

// TestApplyOnPruningServer uses an API server that drops the fields named "gated" without a
// warning, and has a ConfigMap "theirs" without field managers.
func TestApplyOnPruningServer(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const owned = `"ownerReferences":[{"apiVersion":"v1","kind":"ConfigMap","name":"theirs","uid":"new"}],`
	s.Deleted("configmaps/shop/theirs", "v1", "ConfigMap", `"uid":"old",`+owned, "")
	s.Deleted("configmaps/shop/changed", "v1", "ConfigMap", "", `,"data":{"k":"old"}`)
	s.Deleted("configmaps/shop/same", "v1", "ConfigMap", "", `,"data":{"k":"new"}`)
	s.Deleted("test.io/ships/shop/raft", "test.io/v1", "Ship", "", `,"status":{"afloat":true}`)
	s.Deleted("configmaps/shop/empty", "v1", "ConfigMap", "", "")
	s.Deleted("test.io/ships/shop/argo", "test.io/v1", "Ship", "",
		`,"spec":{"gated":0,"crew":[{"name":"a"},{"name":"a","gated":1}]},"status":{"parents":[{"conditions":[{"observedGeneration":3}]}]}`)
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		raw, _ := io.ReadAll(r.Body)
		switch path, body := r.URL.Path, string(raw); {
		case r.Method == http.MethodPost:
			empty := strings.Contains(body, `"empty"`) || strings.Contains(body, `"raft"`) // a new object cannot have a status
			if empty != strings.Contains(body, `"manager":"keelson-undelete"`) {
				t.Errorf("only an empty object needs a marker: %s", body)
			}
			fmt.Fprint(w, strings.ReplaceAll(body, `"gated"`, `"other"`))
		case strings.HasSuffix(path, "/raft/status"):
			w.Header().Set("Warning", `299 - "unknown field \"status\""`)
			fmt.Fprint(w, "{}")
		case strings.HasSuffix(path, "/changed"), strings.HasSuffix(path, "/same"):
			fmt.Fprint(w, `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"uid":"new"},"data":{"k":"new"}}`)
		case r.Method == http.MethodPatch:
			if !strings.HasSuffix(path, "/argo/status") || !strings.Contains(body, `"observedGeneration":0`) {
				t.Errorf("%s got %s", path, body)
			}
			fmt.Fprint(w, "{}")
		case strings.HasSuffix(path, "/theirs"):
			fmt.Fprint(w, `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"theirs","uid":"new"}}`)
		case strings.Contains(path, "/namespaces/"):
			w.WriteHeader(http.StatusNotFound)
		default:
			_ = json.NewEncoder(w).Encode(map[string]any{"resources": []map[string]any{
				{"name": "configmaps", "kind": "ConfigMap", "namespaced": true}, {"name": "ships", "kind": "Ship", "namespaced": true}, {"name": "ships/status"},
			}})
		}
	}))
	defer api.Close()
	file := filepath.Join(t.TempDir(), "kubeconfig")
	testaid.Must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
	clitest.Prints(t, clitest.ExitOK, "undelete all -n shop --apply --kubeconfig="+file+" --from="+s.Endpoint,
		"WITHOUT fields that the API server does not know: spec.crew[1].gated, spec.gated\n", "given its status", "theirs -n shop: exists", "empty -n shop: created\n",
		"changed -n shop: exists, but with other data", "same -n shop: exists\n", "raft -n shop: left WITHOUT its status")
}

// TestApplyWaitsForReplicaSets uses an API server that refuses ReplicaSets, and has the namespace without its label.
func TestApplyWaitsForReplicaSets(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("namespaces/shop", "v1", "Namespace", `"labels":{"a":""},`, "")
	for name, spec := range map[string]string{"paused": `,"spec":{"paused":true}`, "plain": ""} {
		s.Deleted("deployments/shop/"+name, "apps/v1", "Deployment", `"uid":"`+name+`",`, spec)
		s.Deleted("replicasets/shop/"+name+"-1", "apps/v1", "ReplicaSet",
			`"uid":"`+name+`-1","ownerReferences":[{"apiVersion":"apps/v1","kind":"Deployment","name":"`+name+`","uid":"`+name+`","controller":true}],`, "")
	}
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path := r.URL.Path; {
		case strings.HasSuffix(path, "/replicasets"):
			w.WriteHeader(http.StatusForbidden)
		case r.Method == http.MethodPost:
			_, _ = io.Copy(w, r.Body)
		case strings.HasSuffix(path, "/namespaces/shop"):
			fmt.Fprint(w, `{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"shop","uid":"new"}}`)
		case strings.Contains(path, "/namespaces/"):
			w.WriteHeader(http.StatusNotFound)
		default:
			fmt.Fprint(w, `{"resources":[{"name":"namespaces","kind":"Namespace"},
				{"name":"deployments","kind":"Deployment","namespaced":true},{"name":"replicasets","kind":"ReplicaSet","namespaced":true}]}`)
		}
	}))
	defer api.Close()
	file := filepath.Join(t.TempDir(), "kubeconfig")
	testaid.Must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
	clitest.Prints(t, clitest.ExitFailed, "undelete all -n shop --include=controlled --apply --kubeconfig="+file+" --from="+s.Endpoint,
		"deployment.apps/paused -n shop: failed: not attempted", "deployment.apps/plain -n shop: created", "namespace/shop: exists, but with other labels")
}

func TestCheckNamesResourceWithItems(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/apiextensions.k8s.io/customresourcedefinitions/carts.test.io", "apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
		`,"spec":{"group":"test.io","names":{"plural":"carts"},"versions":[{"name":"v1"}]}`)
	s.Object("/registry/test.io/carts/a", "test.io/v1", "Cart", "", `,"items":["a"]`)
	clitest.Prints(t, clitest.ExitUnchecked, "check --objects --from="+s.Endpoint, "/registry/test.io/carts/a: they have a top-level list named items")
	for _, items := range []string{`5`, `{"a":1}`} {
		s.Object("/registry/test.io/carts/a", "test.io/v1", "Cart", "", `,"items":`+items)
		clitest.Prints(t, clitest.ExitUnchecked, "check --objects --from="+s.Endpoint, "/registry/test.io/carts/a: they have a top-level field named items")
	}
}
