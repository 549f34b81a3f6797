package inspect_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestDefinitionAdvice: the advised second run prints the resources, although the first run
// has restored their definition.
func TestDefinitionAdvice(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const crd, ship = "/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io", "/registry/test.io/ships/shop/argo"
	s.Object(crd, "apiextensions.k8s.io/v1", "CustomResourceDefinition", "", definition)
	s.Object(ship, "test.io/v1", "Ship", "", "")
	s.Object(crd, "apiextensions.k8s.io/v1", "CustomResourceDefinition", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, definition)
	s.Remove(ship)
	s.Remove(crd)
	line := "undelete crd/ships.test.io --from=" + s.Endpoint
	prints(t, clitest.ExitOK, line, "kind: Ship", "run the command again")
	s.Object(crd, "apiextensions.k8s.io/v1", "CustomResourceDefinition", "", definition)
	prints(t, clitest.ExitOK, line, "name: argo", "objects printed: 1")
}

func TestUndeletePointsToReplacedObject(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const app, warning = "/registry/configmaps/shop/app", "configmap/app -n shop was deleted more than once"
	s.Object(app, "v1", "ConfigMap", "", `,"data":{"a":"first"}`)
	s.Object(app, "v1", "ConfigMap", "", `,"data":{"a":"original"}`) // 3
	s.Remove(app)
	if _, stderr, code := clitest.Run(t, nil, "undelete", "cm/app", "-n", "shop", "--from="+s.Endpoint); code != clitest.ExitOK || strings.Contains(stderr, warning) {
		t.Errorf("after one deletion: exit code %d:\n%s", code, stderr)
	}
	s.Object(app, "v1", "ConfigMap", "", `,"data":{"a":"replacement"}`)
	s.Remove(app)
	undeletes(s, "cm -n shop", "app", clitest.ExitOK, warning, "--revision=3")
	undeletes(s, "cm/app -n shop", "app", clitest.ExitOK, warning, "--revision=3")
	if out := undeletes(s, "cm/app -n shop --revision=3", "app", clitest.ExitOK); !strings.Contains(out, "a: original") {
		t.Errorf("the advice does not lead to the original:\n%s", out)
	}

	s.Set("/other", "") // 7
	s.Object(app, "v1", "ConfigMap", "", `,"data":{"a":"third"}`)
	s.Set("/other", "") // 9
	s.Remove(app)
	s.Object(app, "v1", "ConfigMap", "", "")
	s.Remove(app)
	undeletes(s, "cm/app -n shop", "app", clitest.ExitOK, "--revision=3 or --revision=5 or --revision=8 ")
	_, err := s.Compact(t.Context(), 9)
	testaid.Must(t, err)
	undeletes(s, "cm/app -n shop", "app", clitest.ExitOK, "by name with --revision=9 ")
	prints(t, clitest.ExitOK, "undelete cm/app -n shop --revision=9 --from="+s.Endpoint, "a: third")
}

func TestUndeletePointsToIntactVersion(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const app = "/registry/configmaps/shop/app"
	s.Object(app, "v1", "ConfigMap", "", "") // 2
	s.Set(app, "garbage")
	s.Remove(app)
	if _, stderr, code := clitest.Run(t, nil, "undelete", "cm/app", "-n", "shop", "--from="+s.Endpoint); code == clitest.ExitOK || !strings.Contains(stderr, "try an earlier --revision") {
		t.Errorf("exit code %d:\n%s", code, stderr)
	}
	undeletes(s, "cm/app -n shop --revision=2", "app", clitest.ExitOK)
	prints(t, clitest.ExitOK, "log cm/app -n shop --from="+s.Endpoint, "changed; not a Kubernetes object")
}

func TestUndeleteOwnerWithCompactedDependents(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const owner = "/registry/configmaps/shop/owner"
	s.Object(owner, "v1", "ConfigMap", "", "")
	s.Object(owner, "v1", "ConfigMap", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, "") // 3
	_, err := s.Compact(t.Context(), 3)
	testaid.Must(t, err)
	s.Remove(owner)
	undeletes(s, "cm/owner -n shop", "owner", clitest.ExitOK, "may have owned objects that are missing")
}

func TestUndeleteSaysWhereElseToLook(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	putDeleted(s, "configmaps/shop/app", "v1", "ConfigMap", "", "")
	undeletes(s, "cm", "", clitest.ExitFailed, "to search namespaces other than default, use -n or -A")
	undeletes(s, "cm -A", "app", clitest.ExitOK)
	s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", "")
	_, err := s.Compact(t.Context(), 4)
	testaid.Must(t, err)
	undeletes(s, "cm/app -n shop", "", clitest.ExitFailed, "if it has replaced an object that was deleted by revision 4, a backup may have that one")
}

func TestUndeleteDependentsNotYetDeleted(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const ship, claim = "/registry/test.io/ships/shop/argo", "/registry/persistentvolumeclaims/shop/data"
	s.Object(ship, "test.io/v1", "Ship", `"uid":"argo",`, "")
	s.Object(claim, "v1", "PersistentVolumeClaim", `"uid":"data",`+ownedByArgo, "")
	s.Remove(ship)
	undeletes(s, ship, "argo", clitest.ExitOK, "1 PersistentVolumeClaim (their owners were deleted, but", "kubectl edit")
	s.Object(claim, "v1", "PersistentVolumeClaim", `"uid":"data","deletionTimestamp":"2026-01-02T03:04:05Z",`+ownedByArgo, "")
	undeletes(s, ship, "argo", clitest.ExitOK, "1 PersistentVolumeClaim (still being deleted")
	// Warnings precede the first request, which fails.
	api := httptest.NewServer(http.NotFoundHandler())
	defer api.Close()
	file := kubeconfigFor(t, api)
	if out := prints(t, clitest.ExitFailed, "undelete "+ship+" --apply --kubeconfig="+file+" --from="+s.Endpoint, "writing to"); testaid.Says(t, out, "already being deleted") {
		t.Errorf("a warning about a version that is not restored:\n%s", out)
	}
	s.Remove(claim)
	undeletes(s, ship, "data argo", clitest.ExitOK)
}

func TestUndeleteWithEverythingCompacted(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	putDeleted(s, "configmaps/shop/app", "v1", "ConfigMap", "", "")
	_, err := s.Compact(t.Context(), 3)
	testaid.Must(t, err)
	prints(t, clitest.ExitFailed, "undelete all"+applyFlagsFor(t, s), "nothing to restore")
	undeletes(s, "cm -n shop", "", clitest.ExitFailed, "nothing to restore", "a backup may have them")
	putDeleted(s, "configmaps/shop/later", "v1", "ConfigMap", "", "")
	undeletes(s, "cm -n shop", "later", clitest.ExitOK, "1 more deleted object are compacted")
}

func TestUndeleteKeepsTextAfterByteOrderMark(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	putDeleted(s, "configmaps/shop/a", "v1", "ConfigMap", "", `,"data":{"a":"\ufeffa\u200f","b":"b\u200f"}`)
	out := undeletes(s, "-n shop cm/a", "a", clitest.ExitOK)
	var got struct{ Data map[string]string }
	testaid.Must(t, yaml.Unmarshal([]byte(out), &got))
	if got.Data["a"] != "\ufeffa\u200f" || got.Data["b"] != "b\u200f" || strings.Contains(out, "\u200f") {
		t.Errorf("got %q", out)
	}
}

func TestUndeleteNamesWhatItCannotRestore(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	putDeleted(s, "horizontalpodautoscalers/shop/idle", "autoscaling/v2", "HorizontalPodAutoscaler", "", `,"status":{"conditions":[{"type":"ScaledToZero","status":"True"}]}`)
	undeletes(s, "hpa/idle -n shop", "idle", clitest.ExitOK, "idle -n shop had scaled its workload to zero")
	prints(t, clitest.ExitOK, "undelete hpa/idle"+applyFlagsFor(t, s), "idle -n shop: cannot scale its workload up from zero")

	putDeleted(s, "configmaps/shop/applied", "v1", "ConfigMap", `"managedFields":[{"manager":"flux","operation":"Apply"}],`, "")
	undeletes(s, "cm/applied -n shop", "applied", clitest.ExitOK, "server-side apply", "\n  configmap/applied -n shop")

	putDeleted(s, "configmaps/shop/file", "v1", "ConfigMap", `"annotations":{"kubectl.kubernetes.io/last-applied-configuration":"{}"},`, "")
	if out := undeletes(s, "cm/file -n shop", "file", clitest.ExitOK, "1 object is printed without the record of the last kubectl apply"); strings.Contains(out, "annotations") {
		t.Errorf("kubectl would overwrite the annotation:\n%s", out)
	}
}

// TestUndeleteFinishedJob: a Job's outcome is final before its last pods have stopped.
func TestUndeleteFinishedJob(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	for _, condition := range []string{"Complete", "FailureTarget", "SuccessCriteriaMet"} {
		putDeleted(s, "jobs/shop/pay", "batch/v1", "Job", "", `,"status":{"conditions":[{"type":"`+condition+`","status":"True"}]}`)
		undeletes(s, "jobs -n shop", "", clitest.ExitOK, "1 Job (finished)")
		undeletes(s, "job/pay -n shop", "", clitest.ExitFailed, "named, but left out: job.batch/pay -n shop")
		undeletes(s, "job/pay -n shop --include=finished", "pay", clitest.ExitOK)
	}
	prints(t, clitest.ExitFailed, "undelete job/pay"+applyFlagsFor(t, s), "named, but left out: job.batch/pay -n shop")
}

// TestUndeleteChangesDuringDeletion: an object can be written while a finalizer holds it.
func TestUndeleteChangesDuringDeletion(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const terminating, namespace = `"deletionTimestamp":"2026-01-02T03:04:05Z","finalizers":["a"],`, "/registry/namespaces/shop"
	objects := [][4]string{
		{"persistentvolumes/disk", "PersistentVolume", `,"spec":{"persistentVolumeReclaimPolicy":"Delete","claimRef":{"name":"data"}}`, `,"spec":{"persistentVolumeReclaimPolicy":"Retain"}`},
		{"secrets/shop/db", "Secret", `,"data":{"p":"b2xk","q":"a2VwdA=="}`, `,"data":{"p":"bmV3"}`},
		{"pods/shop/web", "Pod", `,"status":{"phase":"Running"}`, `,"status":{"phase":"Failed"}`},
	}
	s.Object(namespace, "v1", "Namespace", "", "")
	for _, o := range objects {
		s.Object("/registry/"+o[0], "v1", o[1], "", o[2]) // 3 to 5
	}
	s.Object(namespace, "v1", "Namespace", terminating, "")
	for _, o := range objects {
		putDeleted(s, o[0], "v1", o[1], terminating, o[3])
	}
	s.Remove(namespace)
	from := " -n shop --from=" + s.Endpoint
	prints(t, clitest.ExitOK, "undelete pv/disk"+from, "Policy: Retain", "name: data", "WITHOUT the changes to spec.claimRef;")
	for _, name := range []string{"secret/db", "ns/shop"} {
		prints(t, clitest.ExitOK, "undelete --show-secrets "+name+from, "p: bmV3", "q: a2VwdA==", "later values of data.p;", "WITHOUT the changes to data.q;")
	}
	prints(t, clitest.ExitOK, "undelete secret/db --show-secrets --revision=4"+from, "p: b2xk")
	if out := prints(t, clitest.ExitOK, "undelete secret/db"+from); strings.Contains(out, "bmV3") {
		t.Errorf("the later value is not masked:\n%s", out)
	}
	if out := prints(t, clitest.ExitOK, "undelete pod/web"+from); testaid.Says(t, out, "was changed") {
		t.Errorf("a warning about an ordinary deletion:\n%s", out)
	}
}

// TestUndeleteAcrossGap: adding a backup does not hide the newer objects that the server has
// of a namespace whose deletion began before the last compaction.
func TestUndeleteAcrossGap(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	const namespace, maps = "/registry/namespaces/shop", "/registry/configmaps/shop/"
	write := func(name, value string) { s.Object(maps+name, "v1", "ConfigMap", "", `,"data":{"k":"`+value+`"}`) }
	s.Object(namespace, "v1", "Namespace", "", "") // 2
	write("a", "only-in-backup")
	write("b", "outdated")
	s.Save(dir, 4, 6)
	write("b", "changed")
	write("c", "created")
	s.Object(namespace, "v1", "Namespace", `"deletionTimestamp":"2026-01-02T07:00:00Z",`, "")
	s.Remove(maps + "a")
	s.Set("/other", "") // 9
	_, err := s.Compact(t.Context(), 9)
	testaid.Must(t, err)
	s.Remove(maps + "b")
	s.Remove(maps + "c")
	s.Remove(namespace)

	stdout, stderr, code := clitest.Run(t, nil, "undelete", "ns/shop", "--from="+dir, "--from="+s.Endpoint)
	for _, want := range []string{"k: only-in-backup", "k: changed", "k: created", "objects printed: 4", "may be missing or outdated"} {
		if code != clitest.ExitOK || !strings.Contains(stdout+stderr, want) {
			t.Errorf("exit code %d, want %q in:\n%s%s", code, want, stdout, stderr)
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
	undeletes(s, "ns/shop --revision=5", "shop", clitest.ExitOK, "use --revision=3")
	undeletes(s, "ns/shop --revision=3", "shop app", clitest.ExitOK)
	undeletes(s, "all -n shop --revision=4", "app", clitest.ExitOK, `namespace "shop" was already being deleted`, "use --revision=3")
	undeletes(s, "all -n shop --revision=3", "app", clitest.ExitOK)
	_, err := s.Compact(t.Context(), 5)
	testaid.Must(t, err)
	undeletes(s, "ns/shop --revision=5", "shop", clitest.ExitOK, "objects may be missing; a backup may have them")
}

func TestUndeleteInTerminatingContainer(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	putDeleted(s, "test.io/ships/shop/argo", "test.io/v1", "Ship", "", "")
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
		file := kubeconfigFor(t, api)
		command := "undelete /registry/test.io/ships/shop/argo --apply --kubeconfig=" + file + " --from=" + s.Endpoint
		if want == "" {
			prints(t, clitest.ExitOK, command, "1 exist, 0 failed")
		} else {
			prints(t, clitest.ExitFailed, command, want, "0 exist, 1 failed")
		}
	}
}

func TestUndeleteSince(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	endpoint := "unix://" + dir + "/k.sock"
	clitest.StartProcess(t, dir, nil, "--data-dir=data", "--history-retention=1h", "--listen-client-urls="+endpoint).Says(clitest.Ready)
	dated, undated := &clitest.Store{T: t, Endpoint: endpoint, Client: clitest.Connect(t, endpoint)}, clitest.NewStore(t)
	for s, want := range map[*clitest.Store]string{dated: "left out: 1 ConfigMap (deleted before --since)", undated: "--since does not apply to 1 object"} {
		const key = "/registry/configmaps/shop/a"
		s.Object(key, "v1", "ConfigMap", "", "")
		s.Remove(key)
		command := "undelete -n shop --from=" + s.Endpoint
		prints(t, clitest.ExitOK, command+" cm --since=2001-01-01", "objects printed: 1")
		prints(t, clitest.ExitOK, command+" cm/a --since=2200-01-01", "objects printed: 1")
		prints(t, clitest.ExitOK, command+" cm --since=2200-01-01", want)
	}
}

func TestUndeleteDefinitionWarnsOfNamespace(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const key = "/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io"
	const spec = `,"spec":{"group":"test.io","scope":"Namespaced","names":{"plural":"ships","kind":"Ship"},"versions":[{"name":"v1","served":true}]}`
	s.Object(key, "apiextensions.k8s.io/v1", "CustomResourceDefinition", "", spec)
	putDeleted(s, "test.io/ships/shop/a", "test.io/v1", "Ship", "", "")
	putDeleted(s, "test.io/ships/blog/b", "test.io/v1", "Ship", "", "")
	s.Remove(key)
	undeletes(s, "crd/ships.test.io --no-contents", "ships.test.io", clitest.ExitOK)
	undeletes(s, "ships.test.io -n shop", "a", clitest.ExitOK)
	const warning = "-n does not limit customresourcedefinitions.apiextensions.k8s.io"
	for flags, warns := range map[string]bool{" -n shop": true, "": false, " -n shop --no-contents": false} {
		if out := prints(t, clitest.ExitOK, "undelete crd/ships.test.io --from="+s.Endpoint+flags); strings.Contains(out, warning) != warns {
			t.Errorf("%q: got\n%s", flags, out)
		}
	}
}

// kubectl takes any document with a field named items for a list, and creates the items instead.
func TestUndeleteObjectThatResemblesList(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/apiextensions.k8s.io/customresourcedefinitions/carts.example.com", "apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
		`,"spec":{"group":"example.com","scope":"Namespaced","names":{"plural":"carts","kind":"Cart"}}`)
	for name, items := range map[string]string{
		"full": `[{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"other","namespace":"default"}}]`, "empty": "[]", "null": "null",
	} {
		s.Object("/registry/example.com/carts/shop/"+name, "example.com/v1", "Cart", "", `,"items":`+items)
		s.Remove("/registry/example.com/carts/shop/" + name)
	}
	if out := prints(t, clitest.ExitOK, "undelete all -n shop --include=all --from="+s.Endpoint, "left out: 3 Cart (kubectl would"); strings.Contains(out, "items:") {
		t.Errorf("kubectl would take a manifest for a list:\n%s", out)
	}
	prints(t, clitest.ExitFailed, "undelete carts.example.com/full -n shop --from="+s.Endpoint, "named, but left out", "use --apply")

	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/full") {
			w.WriteHeader(http.StatusNotFound)
		}
		_, _ = w.Write([]byte(`{"resources":[{"name":"carts","kind":"Cart","namespaced":true}]}`))
	}))
	defer api.Close()
	file := kubeconfigFor(t, api)
	prints(t, clitest.ExitOK, "undelete carts.example.com/full -n shop --apply --kubeconfig="+file+" --from="+s.Endpoint, "full -n shop: created")
}

// TestUndeleteAdvice follows the advice to add --include and --show-secrets, and to restore a definition.
func TestUndeleteAdvice(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const crd = "/registry/apiextensions.k8s.io/customresourcedefinitions/ships.test.io"
	keys := []string{"/registry/configmaps/shop/early", "/registry/namespaces/shop", "/registry/secrets/shop/db", "/registry/leases/shop/lock", "/registry/test.io/ships/shop/argo", crd}
	s.Object(keys[0], "v1", "ConfigMap", "", "")
	s.Object(keys[1], "v1", "Namespace", "", "")
	s.Object(keys[2], "v1", "Secret", "", `,"data":{"a":"Yg=="}`)
	s.Object(keys[3], "coordination.k8s.io/v1", "Lease", "", "")
	s.Object(keys[4], "test.io/v1", "Ship", "", "")
	s.Object(crd, "apiextensions.k8s.io/v1", "CustomResourceDefinition", "", definition)
	for _, key := range keys {
		s.Remove(key)
	}
	undeletes(s, "ns/shop", "shop db argo", clitest.ExitOK, "configmap/early -n shop", "1 Lease (short-lived)\nkeelson:", "any of: earlier,short-lived", "add --show-secrets", "undelete crd/ships.test.io")
	undeletes(s, "ns/shop --include=earlier", "shop db early argo", clitest.ExitOK)
	undeletes(s, "ns/shop cm/early -n shop", "shop db early argo", clitest.ExitOK)
	undeletes(s, "crd/ships.test.io ns/shop --include=all", "shop db early ships.test.io argo lock", clitest.ExitOK)
	undeletes(s, "all -n shop", "shop db early argo", clitest.ExitOK)
	undeletes(s, "ns/shop --include=everything", "", clitest.ExitUsage, "use earlier")

	s.Object(keys[1], "v1", "Namespace", "", "")
	s.Object(keys[4], "test.io/v1", "Ship", "", "")
	if out := undeletes(s, "ns/shop --show-secrets", "db", clitest.ExitOK, "1 Namespace, 1 Ship (exist again)"); !strings.Contains(out, "Yg==") {
		t.Errorf("the second run lacks the Secret's value:\n%s", out)
	}
	undeletes(s, "ships/argo secret/db -n shop", "db", clitest.ExitOK)
	undeletes(s, "ships/argo -n shop", "", clitest.ExitFailed, "exist again")

	s.Object(keys[4], "test.io/v1", "Ship", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, "")
	undeletes(s, "ns/shop", "db", clitest.ExitOK, "1 Namespace (exist again)", "1 Ship (still being deleted; wait")
	s.Object(keys[2], "v1", "Secret", "", "")
	undeletes(s, "ns/shop", "", clitest.ExitFailed, "some objects are still being deleted")
}

func TestUndeleteEscapesBidiControls(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", "", `,"data":{"k":"one\n\u202etwo \\x01\n"}`)
	s.Remove("/registry/configmaps/shop/a")
	out := undeletes(s, "cm/a -n shop", "a", clitest.ExitOK)
	var parsed struct{ Data map[string]string }
	testaid.Must(t, yaml.Unmarshal([]byte(out), &parsed))
	if strings.Contains(out, "\u202e") || parsed.Data["k"] != "one\n\u202etwo \\x01\n" {
		t.Errorf("got %q", out)
	}
}

// TestUndeleteFormerDeletion follows the advice to add --revision.
func TestUndeleteFormerDeletion(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const namespace, precious = "/registry/namespaces/shop", "/registry/configmaps/shop/precious"
	s.Object(namespace, "v1", "Namespace", "", "") // 2
	s.Object(precious, "v1", "ConfigMap", "", "")
	s.Object(namespace, "v1", "Namespace", `"deletionTimestamp":"2026-01-02T03:04:05Z",`, "") // 4
	s.Remove(precious)
	s.Remove(namespace)
	s.Object(namespace, "v1", "Namespace", "", "")
	s.Remove(namespace)
	undeletes(s, "ns/shop", "shop", clitest.ExitOK, "add --revision=3")
	undeletes(s, "ns/shop --revision=3", "shop precious", clitest.ExitOK)
	s.Object(namespace, "v1", "Namespace", "", "") // 9
	s.Stop()
	prints(t, clitest.ExitOK, "undelete ns/shop --from="+s.Dir, "add --revision=7")
}

func TestUndeleteQuotesMergeKey(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/test.io/ships/shop/a", "test.io/v1", "Ship", "", `,"spec":{"<<":{"a":"b"}}`)
	s.Remove("/registry/test.io/ships/shop/a")
	out := undeletes(s, "/registry/test.io/ships/shop/a", "a", clitest.ExitOK)
	var parsed struct{ Spec map[string]any }
	testaid.Must(t, yaml.Unmarshal([]byte(out), &parsed))
	if parsed.Spec["<<"] == nil {
		t.Errorf("got %q", out)
	}
}

// TestUndeleteAdvisesStoredRevisions: the revision that wrote a version may be compacted, or lie between two backups.
func TestUndeleteAdvisesStoredRevisions(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	const app, volume = "/registry/configmaps/shop/app", "/registry/persistentvolumes/disk"
	s.Object(volume, "v1", "PersistentVolume", "", `,"spec":{}`)
	s.Save(dir, 2, 6)
	s.Object(app, "v1", "ConfigMap", "", `,"data":{"a":"old"}`)
	s.Object(volume, "v1", "PersistentVolume", "", `,"spec":{"claimRef":{"namespace":"shop","name":"data","uid":"u"}}`)
	s.Set("/other", "") // 5
	_, err := s.Compact(t.Context(), 5)
	testaid.Must(t, err)
	s.Remove(app)
	putDeleted(s, "configmaps/shop/app", "v1", "ConfigMap", "", "")
	s.Save(dir, 8, 12)
	prints(t, clitest.ExitOK, "undelete cm/app -n shop --from="+dir, "by name with --revision=5")
	prints(t, clitest.ExitOK, "undelete cm/app -n shop --revision=5 --from="+dir, "a: old")
	prints(t, clitest.ExitFailed, "undelete pv/disk --revision=2 --from="+dir, "by name with --revision=8")
	prints(t, clitest.ExitOK, "undelete pv/disk --revision=8 --from="+dir, "name: data")
	s.Object(volume, "v1", "PersistentVolume", "", `,"spec":{"claimRef":{"namespace":"shop","name":"data","uid":"v"}}`)
	prints(t, clitest.ExitFailed, "undelete pv/disk --revision=5 --from="+s.Endpoint, "keelson get --revision=5")
}

func TestUndeleteRecreatedBeforeNamespace(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const namespace, account, app = "/registry/namespaces/shop", "/registry/serviceaccounts/shop/default", "/registry/configmaps/shop/app"
	s.Object(namespace, "v1", "Namespace", "", "")
	putDeleted(s, "serviceaccounts/shop/default", "v1", "ServiceAccount", "", `,"automountServiceAccountToken":false`) // 3
	putDeleted(s, "configmaps/shop/app", "v1", "ConfigMap", "", `,"data":{"v":"original"}`)                            // 5
	putDeleted(s, "serviceaccounts/shop/default", "v1", "ServiceAccount", "", "")
	putDeleted(s, "configmaps/shop/kube-root-ca.crt", "v1", "ConfigMap", "", "")
	s.Object(account, "v1", "ServiceAccount", "", "")
	s.Object(app, "v1", "ConfigMap", "", `,"data":{"v":"regenerated"}`)
	s.Object("/registry/configmaps/shop/kube-root-ca.crt", "v1", "ConfigMap", "", "")
	s.Object(namespace, "v1", "Namespace", deletionBegun, "")
	for _, key := range []string{account, app, namespace} {
		s.Remove(key)
	}
	from := " --from=" + s.Endpoint
	out := prints(t, clitest.ExitOK, "undelete ns/shop --include=earlier"+from, "v: regenerated", "--no-contents",
		"serviceaccount/default -n shop --revision=3", "configmap/app -n shop --revision=5")
	if strings.Count(out, " -n shop --revision=") != 2 { // not kube-root-ca.crt
		t.Error(out)
	}
	undeletes(s, "ns/shop --no-contents", "shop", clitest.ExitOK)
	prints(t, clitest.ExitOK, "undelete serviceaccount/default -n shop --revision=3"+from, "automountServiceAccountToken: false")
	prints(t, clitest.ExitOK, "undelete configmap/app -n shop --revision=5"+from, "v: original")
	prints(t, clitest.ExitFailed, "undelete ns/shop"+applyFlagsFor(t, s), "first delete the object that this run has created") // the mock serves no namespaces
}

// TestPastVersionOfTerminatingObject: kubectl replace would drop the finalizer, and so delete the object.
func TestPastVersionOfTerminatingObject(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const key = "/registry/configmaps/shop/a"
	s.Object(key, "v1", "ConfigMap", "", "") // 2
	s.Object(key, "v1", "ConfigMap", `"finalizers":["test.io/a"],"deletionTimestamp":"2026-01-01T00:00:00Z",`, "")
	prints(t, clitest.ExitOK, "undelete cm/a -n shop --revision=2 --from="+s.Endpoint, "can remove its finalizers")
	if page := clitest.Visit(t, s.Endpoint).Get("/object?key=" + key + "&revision=2"); testaid.Says(t, page, "kubectl replace") {
		t.Errorf("the page offers kubectl replace:\n%s", page)
	}
}

func TestAdviceWhenNoKeyHelps(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Set("/registry/secrets/shop/kms", "k8s:enc:kms:v2:vault:xyz")
	s.Remove("/registry/secrets/shop/kms")
	prints(t, clitest.ExitFailed, "undelete secret/kms -n shop --from="+s.Endpoint, "cannot decrypt objects that a KMS encrypted")
	file := filepath.Join(t.TempDir(), "keys.yaml")
	for _, provider := range []string{"aescbc", "aesgcm", "secretbox"} {
		s.Set("/registry/secrets/shop/cut", "k8s:enc:"+provider+":v1:a:twenty bytes of data")
		testaid.Must(t, os.WriteFile(file, []byte("kind: EncryptionConfiguration\nresources: [{resources: [secrets], providers: [{"+
			provider+": {keys: [{name: a, secret: "+strings.Repeat("A", 43)+"=}]}}]}]"), 0o600))
		prints(t, clitest.ExitFailed, "check --objects --encryption-provider-config="+file+" --from="+s.Endpoint, "no key can", "#a-damaged-object")
	}
}
