package inspect_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// applyFlagsFor returns the flags that apply to an empty API server, which accepts everything
// except escaped markup and the paths that end in /status.
func applyFlagsFor(t *testing.T, s *clitest.Store) string {
	t.Helper()
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		switch path := r.URL.Path; {
		case strings.Contains(string(body), `\u003c`), strings.HasSuffix(path, "/status") && !strings.Contains(path, "/ships/"):
			w.WriteHeader(http.StatusForbidden)
		case r.Method == http.MethodGet && strings.Contains(path, "/namespaces/"):
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, `{"status":{"hard":{"pods":"1"}},"resources":[{"name":"ships/status"}`)
		for _, kind := range []string{"ConfigMap", "Pod", "Deployment", "Job", "ResourceQuota", "HorizontalPodAutoscaler", "Ship"} {
			fmt.Fprintf(w, `,{"name":"%ss","kind":%q,"namespaced":true}`, strings.ToLower(kind), kind)
		}
		fmt.Fprint(w, "]}")
	}))
	t.Cleanup(api.Close)
	file := filepath.Join(t.TempDir(), "kubeconfig")
	testaid.Must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
	return " -n shop --apply --kubeconfig=" + file + " --from=" + s.Endpoint
}

func TestUndeleteQuotaOrder(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("deployments/shop/web", "apps/v1", "Deployment", "", "")
	s.Deleted("pods/shop/bare", "v1", "Pod", "", "")
	s.Deleted("resourcequotas/shop/few", "v1", "ResourceQuota", "",
		`,"spec":{"hard":{"pods":"1","count/jobs.batch":"1k"}},"status":{"used":{"pods":"2","count/jobs.batch":"2"}}`)
	s.Deleted("resourcequotas/shop/frozen", "v1", "ResourceQuota", "",
		`,"spec":{"hard":{"count/deployments.apps":"0"}},"status":{"used":{"count/deployments.apps":"1"}}`)
	clitest.Prints(t, clitest.ExitOK, "undelete deploy,pods,quota"+applyFlagsFor(t, s), `pod/bare -n shop: created
resourcequota/few -n shop: created
deployment.apps/web -n shop: created
resourcequota/frozen -n shop: created
`, "resourcequota/frozen -n shop is created after the workloads", "exceeded count/deployments.apps")
	s.Undeletes("deploy/web quota/few -n shop", "web few", clitest.ExitOK, "resourcequota/few -n shop is created after the workloads")
	if out := clitest.Prints(t, clitest.ExitOK, "undelete quota/few -n shop --from="+s.Endpoint); strings.Contains(out, "workloads") {
		t.Errorf("a warning without workloads:\n%s", out)
	}
}

func TestUndeleteNamesWhatItCannotRestore(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("horizontalpodautoscalers/shop/idle", "autoscaling/v2", "HorizontalPodAutoscaler", "", `,"status":{"conditions":[{"type":"ScaledToZero","status":"True"}]}`)
	s.Undeletes("hpa/idle -n shop", "idle", clitest.ExitOK, "idle -n shop had scaled its workload to zero")
	clitest.Prints(t, clitest.ExitOK, "undelete hpa/idle"+applyFlagsFor(t, s), "idle -n shop: cannot scale its workload up from zero")

	s.Deleted("configmaps/shop/applied", "v1", "ConfigMap", `"managedFields":[{"manager":"flux","operation":"Apply"}],`, "")
	s.Undeletes("cm/applied -n shop", "applied", clitest.ExitOK, "server-side apply", "\n  configmap/applied -n shop")

	s.Deleted("configmaps/shop/file", "v1", "ConfigMap", `"annotations":{"kubectl.kubernetes.io/last-applied-configuration":"{}"},`, "")
	if out := s.Undeletes("cm/file -n shop", "file", clitest.ExitOK, "1 objects are printed without the record of their last kubectl apply"); strings.Contains(out, "annotations") {
		t.Errorf("kubectl would overwrite the annotation:\n%s", out)
	}
}

func TestApplySendsMarkupUnescaped(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("configmaps/shop/page", "v1", "ConfigMap", "", `,"data":{"a":"<b>"}`)
	s.Deleted("test.io/ships/shop/argo", "test.io/v1", "Ship", "", `,"status":{"a":"<b>"}`)
	clitest.Prints(t, clitest.ExitOK, "undelete cm/page /registry/test.io/ships/shop/argo"+applyFlagsFor(t, s), "given its status", "2 created")
}

func TestApplyCountsUnreadableObjects(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("configmaps/shop/plain", "v1", "ConfigMap", "", "")
	s.Set("/registry/configmaps/shop/sealed", "k8s:enc:aescbc:v1:key:0123456789abcdef")
	s.Remove("/registry/configmaps/shop/sealed")
	clitest.Prints(t, clitest.ExitFailed, "undelete cm"+applyFlagsFor(t, s), "2 objects: 1 created, 0 exist, 1 failed")
}

func TestUndeleteKeepsAuthoredAffinity(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Deleted("pods/shop/p", "v1", "Pod", "", `,"spec":{"affinity":{"podAntiAffinity":{"requiredDuringSchedulingIgnoredDuringExecution":[
		{"matchLabelKeys":["rev"],"labelSelector":{"matchExpressions":[{"key":"rev","operator":"In","values":["authored"]}]}}]}}}`)
	if out := s.Undeletes("pod/p -n shop", "p", clitest.ExitOK); !strings.Contains(out, "authored") {
		t.Errorf("the expression is gone:\n%s", out)
	}
}

func TestUndeleteTerminatingObjects(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const terminating = `"deletionTimestamp":"2026-01-02T03:04:05Z",`
	s.Object("/registry/namespaces/shop", "v1", "Namespace", "", "")
	s.Object("/registry/secrets/shop/revoked", "v1", "Secret", terminating, "")
	s.Remove("/registry/namespaces/shop")
	s.Remove("/registry/secrets/shop/revoked")
	s.Undeletes("ns/shop", "shop revoked", clitest.ExitOK, "secret/revoked -n shop was already being deleted")

	s.Deleted("persistentvolumes/disk", "v1", "PersistentVolume", "", "")
	s.Object("/registry/persistentvolumes/disk", "v1", "PersistentVolume", terminating, "")
	s.Undeletes("pv/disk", "", clitest.ExitFailed, "is still being deleted", "reclaim policy to Retain")
	s.Undeletes("pv", "", clitest.ExitOK, "1 PersistentVolume (still being deleted;")
	s.Remove("/registry/persistentvolumes/disk")
	s.Undeletes("pv/disk", "disk", clitest.ExitOK)
}

// TestUndeleteFinishedJob: a Job's outcome is final before its last pods have stopped.
func TestUndeleteFinishedJob(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	for _, condition := range []string{"Complete", "FailureTarget", "SuccessCriteriaMet"} {
		s.Deleted("jobs/shop/pay", "batch/v1", "Job", "", `,"status":{"conditions":[{"type":"`+condition+`","status":"True"}]}`)
		s.Undeletes("jobs -n shop", "", clitest.ExitOK, "1 Job (finished)")
		s.Undeletes("job/pay -n shop", "", clitest.ExitFailed, "named, but left out: job.batch/pay -n shop")
		s.Undeletes("job/pay -n shop --include=finished", "pay", clitest.ExitOK)
	}
	clitest.Prints(t, clitest.ExitFailed, "undelete job/pay"+applyFlagsFor(t, s), "named, but left out: job.batch/pay -n shop")
}

func TestPastVersionKeepsRestoredOwner(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const owner = "/registry/deployments/shop/web"
	for _, uid := range []string{"old", "new"} { // revisions 2 to 5
		s.Object(owner, "apps/v1", "Deployment", `"uid":"`+uid+`",`, "")
		s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", `"ownerReferences":[{"apiVersion":"apps/v1","kind":"Deployment","name":"web","uid":"`+uid+`"}],`, "")
	}
	command := "undelete cm/app -n shop --revision=3 --from=" + s.Endpoint
	if out := clitest.Prints(t, clitest.ExitOK, command, "uid: new"); testaid.Says(t, out, "without references") {
		t.Errorf("a needless warning:\n%s", out)
	}
	s.Remove(owner)
	if out := clitest.Prints(t, clitest.ExitOK, command, "kubectl replace removes these links"); strings.Contains(out, "uid:") {
		t.Errorf("a reference to a deleted owner:\n%s", out)
	}
}

func TestLogOfWrittenBackVersion(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	managed := func(manager, at string) string {
		return `{"manager":"` + manager + `","operation":"Update","time":"2020-01-02T` + at + `Z","fieldsV1":{"f:data":{"f:a":{}}}}`
	}
	alice := managed("alice", "03:00:00")
	for i, entries := range []string{alice, "", alice, managed("bob", "04:00:00"), alice + "," + managed("carol", "05:00:00")} { // revisions 2 to 6
		s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", `"managedFields":[`+entries+`],`, fmt.Sprintf(`,"data":{"a":"%d"}`, i))
	}
	clitest.Prints(t, clitest.ExitOK, "log cm/app -n shop -o json --from="+s.Endpoint, `{"revision":4,"namespace"`, `"by":["bob"]`, `"by":["carol"]`)
}

func TestCheckObjectsWithTwoSources(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	_, _, stderr := clitest.Exec(t, t.TempDir(), "check", "--objects", "--data-dir=none", "--from="+s.Endpoint)
	if !strings.Contains(stderr, "--from is ignored") {
		t.Errorf("no warning:\n%s", stderr)
	}
}
