package cmd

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
)

// applyFlagsFor returns the flags that apply to an empty API server, which accepts everything
// except escaped markup and the paths that end in /status.
func applyFlagsFor(t *testing.T, s *kubeStore) string {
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
	must(t, os.WriteFile(file, []byte(`{current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: "`+api.URL+`"}}]}`), 0o600))
	return " -n shop --apply --kubeconfig=" + file + " --from=" + s.endpoint
}

// deleted stores an object below /registry, and deletes it.
func (s *kubeStore) deleted(key, apiVersion, kind, metadata, more string) {
	s.t.Helper()
	s.object("/registry/"+key, apiVersion, kind, metadata, more)
	s.remove("/registry/" + key)
}

func TestUndeleteQuotaOrder(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.deleted("deployments/shop/web", "apps/v1", "Deployment", "", "")
	s.deleted("pods/shop/bare", "v1", "Pod", "", "")
	s.deleted("resourcequotas/shop/few", "v1", "ResourceQuota", "",
		`,"spec":{"hard":{"pods":"1","count/jobs.batch":"1k"}},"status":{"used":{"pods":"2","count/jobs.batch":"2"}}`)
	s.deleted("resourcequotas/shop/frozen", "v1", "ResourceQuota", "",
		`,"spec":{"hard":{"count/deployments.apps":"0"}},"status":{"used":{"count/deployments.apps":"1"}}`)
	prints(t, exitOK, "undelete deploy,pods,quota"+applyFlagsFor(t, s), `pod/bare -n shop: created
resourcequota/few -n shop: created
deployment.apps/web -n shop: created
resourcequota/frozen -n shop: created
`, "resourcequota/frozen -n shop is created after the workloads", "exceeded count/deployments.apps")
	s.undeletes("deploy/web quota/few -n shop", "web few", exitOK, "resourcequota/few -n shop is created after the workloads")
	if out := prints(t, exitOK, "undelete quota/few -n shop --from="+s.endpoint); strings.Contains(out, "workloads") {
		t.Errorf("a warning without workloads:\n%s", out)
	}
}

func TestUndeleteNamesWhatItCannotRestore(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.deleted("horizontalpodautoscalers/shop/idle", "autoscaling/v2", "HorizontalPodAutoscaler", "", `,"status":{"conditions":[{"type":"ScaledToZero","status":"True"}]}`)
	s.undeletes("hpa/idle -n shop", "idle", exitOK, "idle -n shop had scaled its workload to zero")
	prints(t, exitOK, "undelete hpa/idle"+applyFlagsFor(t, s), "idle -n shop: cannot scale its workload up from zero")

	s.deleted("configmaps/shop/applied", "v1", "ConfigMap", `"managedFields":[{"manager":"flux","operation":"Apply"}],`, "")
	s.undeletes("cm/applied -n shop", "applied", exitOK, "server-side apply", "\n  configmap/applied -n shop")

	s.deleted("configmaps/shop/file", "v1", "ConfigMap", `"annotations":{"kubectl.kubernetes.io/last-applied-configuration":"{}"},`, "")
	if out := s.undeletes("cm/file -n shop", "file", exitOK, "1 objects are printed without the record of their last kubectl apply"); strings.Contains(out, "annotations") {
		t.Errorf("kubectl would overwrite the annotation:\n%s", out)
	}
}

func TestApplySendsMarkupUnescaped(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.deleted("configmaps/shop/page", "v1", "ConfigMap", "", `,"data":{"a":"<b>"}`)
	s.deleted("test.io/ships/shop/argo", "test.io/v1", "Ship", "", `,"status":{"a":"<b>"}`)
	prints(t, exitOK, "undelete cm/page /registry/test.io/ships/shop/argo"+applyFlagsFor(t, s), "given its status", "2 created")
}

func TestApplyCountsUnreadableObjects(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.deleted("configmaps/shop/plain", "v1", "ConfigMap", "", "")
	s.put("/registry/configmaps/shop/sealed", "k8s:enc:aescbc:v1:key:0123456789abcdef")
	s.remove("/registry/configmaps/shop/sealed")
	prints(t, exitFailed, "undelete cm"+applyFlagsFor(t, s), "2 objects: 1 created, 0 exist, 1 failed")
}

func TestUndeleteKeepsAuthoredAffinity(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	s.deleted("pods/shop/p", "v1", "Pod", "", `,"spec":{"affinity":{"podAntiAffinity":{"requiredDuringSchedulingIgnoredDuringExecution":[
		{"matchLabelKeys":["rev"],"labelSelector":{"matchExpressions":[{"key":"rev","operator":"In","values":["authored"]}]}}]}}}`)
	if out := s.undeletes("pod/p -n shop", "p", exitOK); !strings.Contains(out, "authored") {
		t.Errorf("the expression is gone:\n%s", out)
	}
}

func TestUndeleteTerminatingObjects(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const terminating = `"deletionTimestamp":"2026-01-02T03:04:05Z",`
	s.object("/registry/namespaces/shop", "v1", "Namespace", "", "")
	s.object("/registry/secrets/shop/revoked", "v1", "Secret", terminating, "")
	s.remove("/registry/namespaces/shop")
	s.remove("/registry/secrets/shop/revoked")
	s.undeletes("ns/shop", "shop revoked", exitOK, "secret/revoked -n shop was already being deleted")

	s.deleted("persistentvolumes/disk", "v1", "PersistentVolume", "", "")
	s.object("/registry/persistentvolumes/disk", "v1", "PersistentVolume", terminating, "")
	s.undeletes("pv/disk", "", exitFailed, "is still being deleted", "reclaim policy to Retain")
	s.undeletes("pv", "", exitOK, "1 PersistentVolume (still being deleted;")
	s.remove("/registry/persistentvolumes/disk")
	s.undeletes("pv/disk", "disk", exitOK)
}

// TestUndeleteFinishedJob: a Job's outcome is final before its last pods have stopped.
func TestUndeleteFinishedJob(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	for _, condition := range []string{"Complete", "FailureTarget", "SuccessCriteriaMet"} {
		s.deleted("jobs/shop/pay", "batch/v1", "Job", "", `,"status":{"conditions":[{"type":"`+condition+`","status":"True"}]}`)
		s.undeletes("jobs -n shop", "", exitOK, "1 Job (finished)")
		s.undeletes("job/pay -n shop", "", exitFailed, "named, but left out: job.batch/pay -n shop")
		s.undeletes("job/pay -n shop --include=finished", "pay", exitOK)
	}
	prints(t, exitFailed, "undelete job/pay"+applyFlagsFor(t, s), "named, but left out: job.batch/pay -n shop")
}

func TestPastVersionKeepsRestoredOwner(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const owner = "/registry/deployments/shop/web"
	for _, uid := range []string{"old", "new"} { // revisions 2 to 5
		s.object(owner, "apps/v1", "Deployment", `"uid":"`+uid+`",`, "")
		s.object("/registry/configmaps/shop/app", "v1", "ConfigMap", `"ownerReferences":[{"apiVersion":"apps/v1","kind":"Deployment","name":"web","uid":"`+uid+`"}],`, "")
	}
	command := "undelete cm/app -n shop --revision=3 --from=" + s.endpoint
	if out := prints(t, exitOK, command, "uid: new"); testaid.Says(t, out, "without references") {
		t.Errorf("a needless warning:\n%s", out)
	}
	s.remove(owner)
	if out := prints(t, exitOK, command, "kubectl replace removes these links"); strings.Contains(out, "uid:") {
		t.Errorf("a reference to a deleted owner:\n%s", out)
	}
}

func TestLogOfWrittenBackVersion(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	managed := func(manager, at string) string {
		return `{"manager":"` + manager + `","operation":"Update","time":"2020-01-02T` + at + `Z","fieldsV1":{"f:data":{"f:a":{}}}}`
	}
	alice := managed("alice", "03:00:00")
	for i, entries := range []string{alice, "", alice, managed("bob", "04:00:00"), alice + "," + managed("carol", "05:00:00")} { // revisions 2 to 6
		s.object("/registry/configmaps/shop/app", "v1", "ConfigMap", `"managedFields":[`+entries+`],`, fmt.Sprintf(`,"data":{"a":"%d"}`, i))
	}
	prints(t, exitOK, "log cm/app -n shop -o json --from="+s.endpoint, `{"revision":4,"namespace"`, `"by":["bob"]`, `"by":["carol"]`)
}

func TestCheckObjectsWithTwoSources(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	_, _, stderr := outcome(t, t.TempDir(), "check", "--objects", "--data-dir=none", "--from="+s.endpoint)
	if !strings.Contains(stderr, "--from is ignored") {
		t.Errorf("no warning:\n%s", stderr)
	}
}
