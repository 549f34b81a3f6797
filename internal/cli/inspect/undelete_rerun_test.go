package inspect_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestApplyAgainKeepsLaterChanges: a second run does not undo what happened to the restored objects.
func TestApplyAgainKeepsLaterChanges(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const (
		namespace, child, job = "/registry/namespaces/shop", "/registry/configmaps/shop/child", "/registry/jobs/shop/migrate"
		owned                 = `"ownerReferences":[{"apiVersion":"v1","kind":"ConfigMap","name":"owner","uid":"new"}],`
	)
	create := func(uid, owners string) {
		s.Object(namespace, "v1", "Namespace", "", "")
		s.Object(child, "v1", "ConfigMap", `"uid":"`+uid+`",`+owners, "")
		s.Object(job, "batch/v1", "Job", `"uid":"job-`+uid+`",`, "")
	}
	create("old", owned)
	s.Remove(namespace)
	s.Remove(child)
	s.Remove(job)
	create("new", "")
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, "/migrate") {
			w.WriteHeader(http.StatusNotFound)
		}
		_, _ = w.Write([]byte(`{"metadata":{"uid":"new","managedFields":[{"manager":"keelson-undelete"}]},"resources":[{"name":"namespaces","kind":"Namespace"},
			{"name":"configmaps","kind":"ConfigMap","namespaced":true},{"name":"jobs","kind":"Job","namespaced":true}]}`))
	}))
	defer api.Close()
	file := filepath.Join(t.TempDir(), "kubeconfig")
	testaid.Must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
	command := "undelete ns/shop --apply --kubeconfig=" + file + " --from=" + s.Endpoint
	clitest.Prints(t, clitest.ExitOK, command, "child -n shop: linked to", "migrate -n shop: created")

	s.Object(child, "v1", "ConfigMap", `"uid":"new",`+owned, "")
	s.Object(child, "v1", "ConfigMap", `"uid":"new",`, "")
	s.Object(job, "batch/v1", "Job", `"uid":"job-new",`, `,"status":{"conditions":[{"type":"Complete","status":"True"}]}`)
	s.Remove(job)
	clitest.Prints(t, clitest.ExitOK, command, "child -n shop: not linked to configmap/owner again", "left out: 1 Job", "2 objects: 0 created")
	clitest.Prints(t, clitest.ExitOK, command+" --include=finished", "migrate -n shop: created")
	clitest.Prints(t, clitest.ExitOK, command+" --revision=4", "--apply does not roll back objects that exist")
}

func TestUndeleteFromWithinDeletion(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const namespace, warning = "/registry/namespaces/shop", "was already being deleted"
	s.Object(namespace, "v1", "Namespace", "", "") // 2
	s.Object(namespace, "v1", "Namespace", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, "")
	s.Remove(namespace)
	for revision, want := range map[string]bool{"2": false, "3": true} {
		code, _, stderr := clitest.Exec(t, t.TempDir(), "undelete", "ns/shop", "--from="+s.Endpoint, "--revision="+revision)
		if code != clitest.ExitOK || strings.Contains(stderr, warning) != want {
			t.Errorf("revision %s: exit code %d:\n%s", revision, code, stderr)
		}
	}
}

func TestUndeleteNamesRevisionBeforeDeletion(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const namespace, app = "/registry/namespaces/shop", "/registry/configmaps/shop/app"
	s.Object(namespace, "v1", "Namespace", "", "")
	s.Object(app, "v1", "ConfigMap", "", "") // 3, which the log of the namespace does not list
	s.Object(namespace, "v1", "Namespace", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, "")
	s.Remove(app)
	s.Remove(namespace)
	s.Undeletes("ns/shop --revision=5", "shop", clitest.ExitOK, "use --revision=3")
	s.Undeletes("ns/shop --revision=3", "shop app", clitest.ExitOK)
	s.Undeletes("all -n shop --revision=4", "app", clitest.ExitOK, `namespace "shop" was already being deleted`, "use --revision=3")
	s.Undeletes("all -n shop --revision=3", "app", clitest.ExitOK)
	_, err := s.Compact(t.Context(), 5)
	testaid.Must(t, err)
	s.Undeletes("ns/shop --revision=5", "shop", clitest.ExitOK, "objects may be missing; a backup may have them")
}

func TestUndeleteInTerminatingContainer(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("test.io/ships/shop/argo", "test.io/v1", "Ship", "", "")
	for terminating, want := range map[string]string{
		"/api/v1/namespaces/shop": "its namespace is being deleted",
		"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/ships.test.io": "its definition is being deleted",
		"": "",
	} {
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case terminating:
				_, _ = w.Write([]byte(`{"metadata":{"deletionTimestamp":"2026-01-02T03:04:05Z"}}`))
			case "/api", "/apis/test.io/v1", "/apis/test.io/v1/namespaces/shop/ships/argo":
				_, _ = w.Write([]byte(`{"resources":[{"name":"ships","kind":"Ship","namespaced":true}]}`))
			default:
				w.WriteHeader(http.StatusForbidden)
			}
		}))
		t.Cleanup(api.Close)
		file := filepath.Join(t.TempDir(), "kubeconfig")
		testaid.Must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
		command := "undelete /registry/test.io/ships/shop/argo --apply --kubeconfig=" + file + " --from=" + s.Endpoint
		if want == "" {
			clitest.Prints(t, clitest.ExitOK, command, "1 exist, 0 failed")
		} else {
			clitest.Prints(t, clitest.ExitFailed, command, want, "0 exist, 1 failed")
		}
	}
}

func TestUndeleteSince(t *testing.T) {
	t.Parallel()
	dir := clitest.ShortDir(t)
	endpoint := "unix://" + dir + "/k.sock"
	clitest.StartProcess(t, dir, nil, "--data-dir=data", "--history-retention=1h", "--listen-client-urls="+endpoint).Says(clitest.Ready)
	dated, undated := &clitest.Store{T: t, Endpoint: endpoint, Client: clitest.Connect(t, endpoint)}, clitest.NewStore(t)
	for s, want := range map[*clitest.Store]string{dated: "left out: 1 ConfigMap (deleted before --since)", undated: "--since does not apply to 1 objects"} {
		const key = "/registry/configmaps/shop/a"
		s.Object(key, "v1", "ConfigMap", "", "")
		s.Remove(key)
		command := "undelete -n shop --from=" + s.Endpoint
		clitest.Prints(t, clitest.ExitOK, command+" cm --since=2001-01-01", "objects printed: 1")
		clitest.Prints(t, clitest.ExitOK, command+" cm/a --since=2200-01-01", "objects printed: 1")
		clitest.Prints(t, clitest.ExitOK, command+" cm --since=2200-01-01", want)
	}
}
