package inspect_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestApplyWithNamespaceInContext: kubectl and undelete without --apply would select different objects.
func TestApplyWithNamespaceInContext(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	putDeleted(s, "configmaps/shop/app", "v1", "ConfigMap", "", "")
	putDeleted(s, "configmaps/default/app", "v1", "ConfigMap", "", "")
	apply := strings.TrimPrefix(applyFlagsFor(t, s), " -n shop")
	file := strings.TrimPrefix(strings.Fields(apply)[1], "--kubeconfig=")
	kubeconfig, err := os.ReadFile(file)
	testaid.Must(t, err)
	use := func(namespace string) {
		testaid.Must(t, os.WriteFile(file, []byte(strings.Replace(string(kubeconfig), "{cluster: c}", "{cluster: c, namespace: "+namespace+"}", 1)), 0o600))
	}
	for _, namespace := range []string{"default", `""`} {
		use(namespace)
		prints(t, clitest.ExitOK, "undelete cm/app"+apply, "configmap/app -n default: created")
	}
	use("shop")
	for _, args := range []string{"cm/app", "cm", "all", "ns/shop cm/app"} {
		prints(t, clitest.ExitUsage, "undelete "+args+apply, "add -n shop or -n default")
	}
	for args, want := range map[string]string{
		"cm/app -n shop": "-n shop: created", "cm/app -n default": "-n default: created", "cm -A": "2 created", "all -A": "2 created",
		"/registry/configmaps/shop/app": "-n shop: created",
	} {
		prints(t, clitest.ExitOK, "undelete "+args+apply, want)
	}
	prints(t, clitest.ExitFailed, "undelete ns/none"+apply, "not found")
}

func TestApplyWaitsForTerminatingVolume(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	putDeleted(s, "persistentvolumeclaims/shop/data", "v1", "PersistentVolumeClaim", "", `,"spec":{"volumeName":"disk"}`)
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { // one answer for discovery and volume
		if strings.Contains(r.URL.Path, "/persistentvolumeclaims") {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, `{"resources":[{"name":"persistentvolumeclaims","kind":"PersistentVolumeClaim","namespaced":true}],
			"metadata":{"deletionTimestamp":"2026-01-02T03:04:05Z"},
			"spec":{"persistentVolumeReclaimPolicy":"Retain","claimRef":{"namespace":"shop","name":"data"}}}`)
	}))
	defer api.Close()
	file := kubeconfigFor(t, api)
	prints(t, clitest.ExitFailed, "undelete pvc/data -n shop --apply --kubeconfig="+file+" --from="+s.Endpoint, "the data is retained", "add pv/disk")
}

// TestApplyOnLaggingServer uses an API server that serves no beta version, and whose account
// "default" appears only at the second look.
func TestApplyOnLaggingServer(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const token, account = `,"type":"kubernetes.io/service-account-token"`, `"annotations":{"kubernetes.io/service-account.name":%q},`
	keys := []string{"/registry/secrets/shop/ci", "/registry/secrets/shop/stray", "/registry/devicetaintrules/gpu"}
	s.Object(keys[0], "v1", "Secret", fmt.Sprintf(account, "default"), token)
	s.Object(keys[1], "v1", "Secret", fmt.Sprintf(account, "gone"), token)
	s.Object(keys[2], "resource.k8s.io/v1beta2", "DeviceTaintRule", "", "")
	for _, key := range keys {
		s.Remove(key)
	}
	var mu sync.Mutex
	looks := 0
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		body, _ := io.ReadAll(r.Body)
		switch path := r.URL.Path; {
		case r.Method == http.MethodPost:
			if looks < 2 || strings.Contains(string(body), "beta") {
				t.Errorf("after %d looks at the account, %s got %s", looks, path, body)
			}
		case strings.HasSuffix(path, "/serviceaccounts/default"):
			if looks++; looks < 2 {
				w.WriteHeader(http.StatusNotFound)
			}
		case path != "/api" && !strings.HasSuffix(path, "/v1"):
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, `{"resources":[{"name":"secrets","kind":"Secret","namespaced":true},{"name":"devicetaintrules","kind":"DeviceTaintRule"}]}`)
	}))
	defer api.Close()
	file := kubeconfigFor(t, api)
	prints(t, clitest.ExitFailed, "undelete -n shop secret/ci secret/stray devicetaintrule/gpu --apply --kubeconfig="+file+" --from="+s.Endpoint,
		"secret/ci -n shop: created", "its ServiceAccount gone does not exist", "gpu: created")
}

func TestReplaceAdviceFitsKind(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	putDeleted(s, "configmaps/shop/app", "v1", "ConfigMap", `"uid":"first",`, "")
	putDeleted(s, "configmaps/shop/app", "v1", "ConfigMap", `"uid":"second",`, "")
	if out := prints(t, clitest.ExitOK, "undelete cm/app"+applyFlagsFor(t, s), "replaces nothing"); testaid.Says(t, out, "pods") || testaid.Says(t, out, "claim") {
		t.Error(out)
	}
}

func TestReplaceAdviceKeepsData(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	twice := func(key, apiVersion, kind string) {
		putDeleted(s, key, apiVersion, kind, `"uid":"first",`, "")
		putDeleted(s, key, apiVersion, kind, `"uid":"second",`, "")
	}
	putDeleted(s, "configmaps/shop/app", "v1", "ConfigMap", "", "")
	twice("namespaces/shop", "v1", "Namespace")
	apply := applyFlagsFor(t, s) // this API server serves no namespaces or claims
	if out := prints(t, clitest.ExitFailed, "undelete all"+apply, "deleted more than once", "1 created"); testaid.Says(t, out, "first delete") {
		t.Error(out)
	}
	twice("persistentvolumeclaims/shop/data", "v1", "PersistentVolumeClaim")
	twice("test.io/ships/shop/argo", "test.io/v1", "Ship")
	prints(t, clitest.ExitFailed, "undelete all"+apply, "policy to Retain", "Do not delete a namespace", "may still destroy")
}

func TestApplyCountsUpdatedAccount(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	putDeleted(s, "serviceaccounts/shop/default", "v1", "ServiceAccount", "", `,"imagePullSecrets":[{"name":"registry"}]`)
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"resources":[{"name":"serviceaccounts","kind":"ServiceAccount","namespaced":true}]}`)
	}))
	defer api.Close()
	file := kubeconfigFor(t, api)
	prints(t, clitest.ExitOK, "undelete sa/default -n shop --apply --kubeconfig="+file+" --from="+s.Endpoint, "0 created, 0 exist, 0 failed, 1 updated")
}

// TestApplyOnPruningServer uses an API server that drops the fields named "gated" without a
// warning, and has a ConfigMap "theirs" without field managers.
func TestApplyOnPruningServer(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const owned = `"ownerReferences":[{"apiVersion":"v1","kind":"ConfigMap","name":"theirs","uid":"new"}],`
	putDeleted(s, "configmaps/shop/theirs", "v1", "ConfigMap", `"uid":"old",`+owned, "")
	putDeleted(s, "configmaps/shop/changed", "v1", "ConfigMap", "", `,"data":{"k":"old"}`)
	putDeleted(s, "configmaps/shop/same", "v1", "ConfigMap", "", `,"data":{"k":"new"}`)
	putDeleted(s, "test.io/ships/shop/raft", "test.io/v1", "Ship", "", `,"status":{"afloat":true}`)
	putDeleted(s, "configmaps/shop/empty", "v1", "ConfigMap", "", "")
	putDeleted(s, "test.io/ships/shop/argo", "test.io/v1", "Ship", "",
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
	file := kubeconfigFor(t, api)
	prints(t, clitest.ExitOK, "undelete all -n shop --apply --kubeconfig="+file+" --from="+s.Endpoint,
		"WITHOUT fields that the API server does not know: spec.crew[1].gated, spec.gated\n", "given its status", "theirs -n shop: exists", "empty -n shop: created\n",
		"changed -n shop: exists, but with other data", "same -n shop: exists\n", "raft -n shop: left WITHOUT its status")
}

// TestApplyWaitsForReplicaSets uses an API server that refuses ReplicaSets, and has the namespace without its label.
func TestApplyWaitsForReplicaSets(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	putDeleted(s, "namespaces/shop", "v1", "Namespace", `"labels":{"a":""},`, "")
	for name, spec := range map[string]string{"paused": `,"spec":{"paused":true}`, "plain": ""} {
		putDeleted(s, "deployments/shop/"+name, "apps/v1", "Deployment", `"uid":"`+name+`",`, spec)
		putDeleted(s, "replicasets/shop/"+name+"-1", "apps/v1", "ReplicaSet",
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
	file := kubeconfigFor(t, api)
	prints(t, clitest.ExitFailed, "undelete all -n shop --include=controlled --apply --kubeconfig="+file+" --from="+s.Endpoint,
		"deployment.apps/paused -n shop: failed: not attempted", "deployment.apps/plain -n shop: created", "namespace/shop: exists, but with other labels")
}

func TestUndeleteQuotaOrder(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	putDeleted(s, "deployments/shop/web", "apps/v1", "Deployment", "", "")
	putDeleted(s, "pods/shop/bare", "v1", "Pod", "", "")
	putDeleted(s, "resourcequotas/shop/few", "v1", "ResourceQuota", "",
		`,"spec":{"hard":{"pods":"1","count/jobs.batch":"1k"}},"status":{"used":{"pods":"2","count/jobs.batch":"2"}}`)
	putDeleted(s, "resourcequotas/shop/frozen", "v1", "ResourceQuota", "",
		`,"spec":{"hard":{"count/deployments.apps":"0"}},"status":{"used":{"count/deployments.apps":"1"}}`)
	prints(t, clitest.ExitOK, "undelete deploy,pods,quota"+applyFlagsFor(t, s), `pod/bare -n shop: created
resourcequota/few -n shop: created
deployment.apps/web -n shop: created
resourcequota/frozen -n shop: created
`, "resourcequota/frozen -n shop is created after the workloads", "exceeded count/deployments.apps")
	undeletes(s, "deploy/web quota/few -n shop", "web few", clitest.ExitOK, "resourcequota/few -n shop is created after the workloads")
	if out := prints(t, clitest.ExitOK, "undelete quota/few -n shop --from="+s.Endpoint); testaid.Says(t, out, "workloads") {
		t.Errorf("a warning without workloads:\n%s", out)
	}
}

func TestApplySendsMarkupUnescaped(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	putDeleted(s, "configmaps/shop/page", "v1", "ConfigMap", "", `,"data":{"a":"<b>"}`)
	putDeleted(s, "test.io/ships/shop/argo", "test.io/v1", "Ship", "", `,"status":{"a":"<b>"}`)
	prints(t, clitest.ExitOK, "undelete cm/page /registry/test.io/ships/shop/argo"+applyFlagsFor(t, s), "given its status", "2 created")
}

func TestApplyCountsUnreadableObjects(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	putDeleted(s, "configmaps/shop/plain", "v1", "ConfigMap", "", "")
	s.Set("/registry/configmaps/shop/sealed", "k8s:enc:aescbc:v1:key:0123456789abcdef")
	s.Remove("/registry/configmaps/shop/sealed")
	prints(t, clitest.ExitFailed, "undelete cm"+applyFlagsFor(t, s), "2 objects: 1 created, 0 exist, 1 failed")
}

// TestDeleteAdviceKeepsDependents: a restored owner adopts surviving pods and claims, and a plain deletion would take them along.
func TestDeleteAdviceKeepsDependents(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	putDeleted(s, "deployments/shop/web", "apps/v1", "Deployment", `"uid":"first",`, "")
	putDeleted(s, "deployments/shop/web", "apps/v1", "Deployment", `"uid":"second",`, "")
	prints(t, clitest.ExitOK, "undelete deploy/web"+applyFlagsFor(t, s), "kubectl delete --cascade=orphan")
}

// TestDeleteAdviceStopsJobPods: no Job adopts orphaned pods, so they would run beside the next restore.
func TestDeleteAdviceStopsJobPods(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	putDeleted(s, "jobs/shop/migrate", "batch/v1", "Job", `"uid":"first",`, "")
	putDeleted(s, "jobs/shop/migrate", "batch/v1", "Job", `"uid":"second",`, "")
	prints(t, clitest.ExitOK, "undelete job/migrate"+applyFlagsFor(t, s), "delete its pods as well")
}

// TestApplyReportsReplacedOwner: another program has created an object with the owner's name.
func TestApplyReportsReplacedOwner(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const refs, unlinked = `"ownerReferences":[{"apiVersion":"v1","kind":"ConfigMap","name":"owner","uid":%q}],`, "not linked to configmap/owner"
	putDeleted(s, "configmaps/shop/child", "v1", "ConfigMap", `"uid":"first",`+fmt.Sprintf(refs, "old"), "")
	for has, want := range map[string]bool{"": true, fmt.Sprintf(refs, "new"): false} {
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/child") {
				fmt.Fprintf(w, `{"metadata":{%s"uid":"second","managedFields":[{"manager":"keelson-undelete"}]}}`, has)
				return
			}
			fmt.Fprint(w, `{"metadata":{"uid":"new"},"resources":[{"name":"configmaps","kind":"ConfigMap","namespaced":true}]}`)
		}))
		t.Cleanup(api.Close)
		file := kubeconfigFor(t, api)
		out := prints(t, clitest.ExitOK, "undelete cm/child -n shop --apply --kubeconfig="+file+" --from="+s.Endpoint)
		if strings.Contains(out, unlinked) != want || want && !strings.Contains(out, "or replaced by another object") {
			t.Errorf("with the references %q:\n%s", has, out)
		}
	}
}

// TestApplyRestoresStrippedOwner: while a second owner exists, the garbage collector only removes
// the reference to the deleted one.
func TestApplyRestoresStrippedOwner(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	put := func(name string, owners ...string) {
		for i, owner := range owners {
			owners[i] = fmt.Sprintf(`{"apiVersion":"v1","kind":"ConfigMap","name":%q,"uid":%[1]q}`, owner)
		}
		s.Object("/registry/configmaps/shop/"+name, "v1", "ConfigMap", fmt.Sprintf(`"uid":%q,"ownerReferences":[%s],`, name, strings.Join(owners, ",")), "")
	}
	put("root")
	put("mid", "root")
	put("leaf", "root", "mid")
	put("released", "root", "mid")
	put("released", "mid")
	s.Remove("/registry/configmaps/shop/root")
	put("leaf", "mid")
	for _, name := range []string{"mid", "leaf", "released"} {
		s.Remove("/registry/configmaps/shop/" + name)
	}
	out := prints(t, clitest.ExitOK, "undelete cm/root --dry-run"+applyFlagsFor(t, s),
		"leaf -n shop: would be linked to configmap/mid", "leaf -n shop: would be linked to configmap/root")
	if strings.Count(out, "linked to configmap/root") != 2 { // mid and leaf
		t.Errorf("a reference that was removed before the deletion is restored:\n%s", out)
	}
}

// TestApplyWaitsForNetworkPolicy: no pods start in a namespace while one of its policies is missing.
func TestApplyWaitsForNetworkPolicy(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const policy = "networkpolicies/shop/deny"
	putDeleted(s, policy, "networking.k8s.io/v1", "NetworkPolicy", "", "")
	putDeleted(s, "configmaps/shop/a", "v1", "ConfigMap", "", "")
	putDeleted(s, "deployments/other/a", "apps/v1", "Deployment", "", "")
	resources := `{"name":"networkpolicies","kind":"NetworkPolicy","namespaced":true},{"name":"configmaps","kind":"ConfigMap","namespaced":true}`
	for _, o := range [][3]string{
		{"pods", "v1", "Pod"}, {"controllers", "v1", "ReplicationController"}, {"jobs", "batch/v1", "Job"}, {"cronjobs", "batch/v1", "CronJob"},
		{"deployments", "apps/v1", "Deployment"}, {"replicasets", "apps/v1", "ReplicaSet"}, {"statefulsets", "apps/v1", "StatefulSet"},
		{"daemonsets", "apps/v1", "DaemonSet"}, {"test.io/ships", "test.io/v1", "Ship"},
	} {
		putDeleted(s, o[0]+"/shop/a", o[1], o[2], "", "")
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
	file := kubeconfigFor(t, api)
	show := "undelete all -A --from=" + s.Endpoint
	apply := show + " --apply --kubeconfig=" + file
	held := []string{
		"configmap/a -n shop: created", "deployment.apps/a -n other: created", "12 objects: 2 created, 0 exist, 10 failed",
		"pod/a -n shop: failed: not attempted, because pods could run without the missing networkpolicy.networking.k8s.io/deny -n shop",
	}
	prints(t, clitest.ExitFailed, apply, held...)
	allowed.Store(true)
	prints(t, clitest.ExitOK, apply, "12 created")

	s.Set("/registry/"+policy, "damaged")
	s.Remove("/registry/" + policy)
	prints(t, clitest.ExitFailed, apply, append(held, "omit --apply")...)
	prints(t, clitest.ExitFailed, show, "objects printed: 11")
}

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
	file := kubeconfigFor(t, api)
	command := "undelete ns/shop --apply --kubeconfig=" + file + " --from=" + s.Endpoint
	prints(t, clitest.ExitOK, command, "child -n shop: linked to", "migrate -n shop: created")

	s.Object(child, "v1", "ConfigMap", `"uid":"new",`+owned, "")
	s.Object(child, "v1", "ConfigMap", `"uid":"new",`, "")
	s.Object(job, "batch/v1", "Job", `"uid":"job-new",`, `,"status":{"conditions":[{"type":"Complete","status":"True"}]}`)
	s.Remove(job)
	prints(t, clitest.ExitOK, command, "child -n shop: not linked to configmap/owner again", "left out: 1 Job", "2 objects: 0 created")
	prints(t, clitest.ExitOK, command+" --include=finished", "migrate -n shop: created")
	prints(t, clitest.ExitOK, command+" --revision=4", "--apply does not roll back objects that exist")
}

func TestApplyReportsDroppedFields(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", "", "")
	s.Remove("/registry/configmaps/shop/a")
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			w.Header()["Warning"] = []string{`299 - "unknown field \"spec.a\""`, `299 - "would violate \"restricted\", twice", 299 - "deprecated"`, `299 - "unknown field \"spec.b\""`}
		} else if strings.HasSuffix(r.URL.Path, "/a") {
			w.WriteHeader(http.StatusNotFound)
		}
		_, _ = w.Write([]byte(`{"resources":[{"name":"configmaps","kind":"ConfigMap","namespaced":true}]}`))
	}))
	defer api.Close()
	file := kubeconfigFor(t, api)
	for _, flag := range []string{" --dry-run", ""} {
		prints(t, clitest.ExitOK, "undelete cm/a -n shop --apply --kubeconfig="+file+" --from="+s.Endpoint+flag, "does not know: spec.a, spec.b\n",
			`configmap/a -n shop: the API server says: would violate "restricted", twice`+"\n", "says: deprecated\n")
	}
}

func TestApplyMasksQuotedSecrets(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/secrets/shop/a", "v1", "Secret", "", `,"data":{"p":"aHVudGVyMg=="}`)
	s.Remove("/registry/secrets/shop/a")
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			w.Header().Set("Warning", `299 - "short: hunter2"`)
			w.WriteHeader(http.StatusForbidden)
		} else if strings.HasSuffix(r.URL.Path, "/a") {
			w.WriteHeader(http.StatusNotFound)
		}
		_, _ = w.Write([]byte(`{"kind":"Status","message":"weak: aHVudGVyMg==, hunter2","resources":[{"name":"secrets","kind":"Secret","namespaced":true}]}`))
	}))
	defer api.Close()
	file := kubeconfigFor(t, api)
	line := "undelete secret/a -n shop --apply --kubeconfig=" + file + " --from=" + s.Endpoint
	if output := prints(t, clitest.ExitFailed, line, "weak: ***, ***"); strings.Contains(output, "hunter2") {
		t.Errorf("the value is printed:\n%s", output)
	}
	prints(t, clitest.ExitFailed, line+" --show-secrets", "weak: aHVudGVyMg==, hunter2")
}

// A backup also holds the namespace that a failed run has created, without the rest of its contents.
func TestApplyFromBackupOfRecreatedNamespace(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const namespace, precious = "/registry/namespaces/shop", "/registry/configmaps/shop/precious"
	s.Object(namespace, "v1", "Namespace", "", "") // 2
	s.Object(precious, "v1", "ConfigMap", "", "")
	s.Object(namespace, "v1", "Namespace", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, "") // 4
	s.Remove(precious)
	s.Remove(namespace)
	s.Object(namespace, "v1", "Namespace", "", "") // 7
	s.Stop()
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/precious") {
			w.WriteHeader(http.StatusNotFound)
		}
		_, _ = w.Write([]byte(`{"resources":[{"name":"configmaps","kind":"ConfigMap","namespaced":true},{"name":"namespaces","kind":"Namespace"}]}`))
	}))
	defer api.Close()
	file := kubeconfigFor(t, api)
	command := "undelete ns/shop --apply --kubeconfig=" + file + " --from=" + s.Dir
	prints(t, clitest.ExitFailed, command, "add --revision=3;", "add --revision=7")
	prints(t, clitest.ExitOK, command+" --revision=3", "2 objects: 1 created, 1 exist")
	prints(t, clitest.ExitOK, command+" --revision=7", "0 created, 1 exist")
}

func TestUndeleteApplyFlags(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	undeletes(s, "ns/shop --dry-run", "", clitest.ExitUsage, "no kubeconfig at")
	undeletes(s, "ns/shop --apply --context=", "", clitest.ExitUsage, "--context is empty")
	undeletes(s, "ns/shop --apply --kubeconfig="+s.Dir+"/none", "", clitest.ExitUsage, "no kubeconfig at")
}

// TestUndeleteAdviceOutlastsApply: the advised revision stays right when the object is restored and deleted once more.
func TestUndeleteAdviceOutlastsApply(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const namespace, late = "/registry/namespaces/shop", "first delete the object that this run has created"
	s.Object(namespace, "v1", "Namespace", "", "")
	s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", `,"data":{"a":"old"}`)
	s.Remove(namespace)
	s.Remove("/registry/configmaps/shop/app")
	s.Object(namespace, "v1", "Namespace", "", "")
	putDeleted(s, "configmaps/shop/app", "v1", "ConfigMap", "", `,"data":{"a":"new"}`) // 7 and 8
	undeletes(s, "ns/shop", "app", clitest.ExitOK, "for the newer one, undelete it by name with --revision=7")
	prints(t, clitest.ExitFailed, "undelete ns/shop"+applyFlagsFor(t, s), late) // this API server serves no namespaces
	prints(t, clitest.ExitOK, "undelete cm/app"+applyFlagsFor(t, s), late)
	if out := prints(t, clitest.ExitOK, "undelete cm/app --dry-run"+applyFlagsFor(t, s)); strings.Contains(out, late) {
		t.Errorf("a dry run has created nothing:\n%s", out)
	}
	putDeleted(s, "configmaps/shop/app", "v1", "ConfigMap", "", `,"data":{"a":"old"}`)
	prints(t, clitest.ExitOK, "undelete cm/app -n shop --revision=7 --from="+s.Endpoint, "a: new")
}

func TestApplyAgainWhileClaimBinds(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	putDeleted(s, "persistentvolumeclaims/shop/data", "v1", "PersistentVolumeClaim", "", `,"spec":{"volumeName":"disk"}`)
	const reserved = "is pending, and its former volume disk is reserved for it"
	for uid, want := range map[string]string{"": reserved, "new": reserved, "other": "does not use its former volume disk"} {
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { // one answer for discovery, claim and volume
			fmt.Fprintf(w, `{"resources":[{"name":"persistentvolumeclaims","kind":"PersistentVolumeClaim","namespaced":true}],"metadata":{"uid":"new"},
				"status":{"phase":"Pending"},"spec":{"claimRef":{"namespace":"shop","name":"data","uid":%q}}}`, uid)
		}))
		t.Cleanup(api.Close)
		file := kubeconfigFor(t, api)
		prints(t, clitest.ExitOK, "undelete pvc/data -n shop --apply --kubeconfig="+file+" --from="+s.Endpoint, want)
	}
}
