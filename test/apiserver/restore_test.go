package apiserver

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestUndeleteApply lets a real control plane judge undelete --apply. A namespace with every
// namespaced kind is deleted and restored by runs that keep losing their connection. The
// result may differ from the original only in the fields that docs/undelete.md lists.
func TestUndeleteApply(t *testing.T) {
	tier.Full(t)
	if release(t).Minor() < 34 {
		t.Skip("it needs kinds that Kubernetes 1.34 added; TestUndeleteAgain covers --apply")
	}
	t.Parallel()
	c := startCluster(t, harness.Keelson, "--event-ttl=1h", "--feature-gates=HPAScaleToZero=true") // off by default before 1.37
	controllers := c.startControllers(t)
	c.populate(t)
	before := c.settled(t)

	// Another namespace waits for a volume like the retained one.
	c.kubectl(t, `{"apiVersion":"v1","kind":"PersistentVolumeClaim","metadata":{"name":"rival"},
		"spec":{"storageClassName":"kept","accessModes":["ReadWriteOnce"],"resources":{"requests":{"storage":"1Gi"}}}}`, "-n", "default", "create", "-f", "-")
	c.mustShell(t, "kubectl -n shop delete cm early && kubectl delete ns shop --timeout=180s && kubectl delete crd ships.test.keelson.io --timeout=180s")
	harness.Eventually(t, "the volume is released", func() bool { return c.volume(t).Status.Phase == corev1.VolumeReleased })

	const undelete = "keelson undelete ns/shop crd/ships.test.keelson.io --include=earlier --apply"
	out := c.mustShell(t, undelete+" --dry-run")
	contains(t, out, "dry run against the API server "+c.config.Host, "namespace/shop: would be created", "would be given its retained volume disk", " 0 failed")
	if len(c.stored(t, "namespaces/shop")) > 0 || len(c.stored(t, "apiextensions.k8s.io/customresourcedefinitions/ships")) > 0 || c.volume(t).Spec.ClaimRef.UID == "" {
		t.Fatalf("the dry run has changed the cluster:\n%s", out)
	}

	kubeconfig, refuse := c.unreliableProxy(t)
	var log string
	for runs := 1; ; runs++ {
		out, err := c.shell(t, undelete+" --kubeconfig="+kubeconfig)
		if strings.Contains(out, "WITHOUT") {
			t.Errorf("no field is lost, but undelete says:\n%s", out)
		}
		if log += out; err == nil {
			break
		} else if runs == 50 || !strings.Contains(out, "run the command again") {
			t.Fatalf("run %d: %v\n%s", runs, err, out)
		}
		if strings.Contains(out, "statefulset.apps/db -n shop: failed: not attempted") {
			refuse.Store(false)
		}
	}
	contains(t, log, "writing to the API server http://127.0.0.1:", "outcome unknown", "failed: not attempted", "1 Lease (short-lived)")
	contains(t, c.mustShell(t, undelete), " 0 created", " 0 failed")
	if strings.Contains(log, "Y29ycmVjdCBob3JzZQ") {
		t.Error("the report shows a Secret")
	}

	compareObjects(t, before, c.settled(t))
	if ref := c.volume(t).Spec.ClaimRef; ref.Namespace != "shop" {
		t.Errorf("the volume belongs to %v", ref)
	}
	c.restoreClaims(t)
	c.restoreBehavior(t)
	revision := c.kubectl(t, "", "-n", "shop", "get", "cm/early", "-o", "jsonpath={.metadata.resourceVersion}")
	contains(t, c.mustShell(t, `kubectl -n shop patch cm/early -p '{"data":{"a":"bad"}}' &&
		keelson undelete cm/early -n shop --revision=`+revision+` | kubectl replace -f - && kubectl -n shop get cm/early -o jsonpath={.data}`), `{"a":"b"}`)
	revision = c.kubectl(t, "", "-n", "shop", "get", "sts/db", "-o", "jsonpath={.metadata.resourceVersion}")
	contains(t, c.mustShell(t, "keelson undelete sts/db -n shop --apply --dry-run --revision="+revision), "restore no dependents")
	testaid.Must(t, controllers.Stop())
	testaid.Must(t, c.api.Stop())
	testaid.Must(t, c.backend.Stop())
}

// restoreClaims: --apply completes a claim that kubectl has restored or created again, and does
// not take a volume that has gone to another claim.
func (c *cluster) restoreClaims(t *testing.T) {
	t.Helper()
	const (
		spec   = `"accessModes":["ReadWriteOnce"],"storageClassName":"spare"`
		remove = "kubectl delete pvc/orders && kubectl wait --timeout=180s pv/spare --for=jsonpath={.status.phase}=Released"
		bound  = "kubectl wait --timeout=180s pvc/orders --for=jsonpath={.status.phase}=Bound"
	)
	c.kubectl(t, `{"apiVersion":"v1","kind":"PersistentVolume","metadata":{"name":"spare"},"spec":{`+spec+`,"capacity":{"storage":"1Gi"},"hostPath":{"path":"/spare"}}}
		{"apiVersion":"v1","kind":"PersistentVolumeClaim","metadata":{"name":"orders"},"spec":{`+spec+`,"resources":{"requests":{"storage":"1Gi"}}}}`, "create", "-f", "-")
	c.mustShell(t, bound+` && kubectl delete pv/spare --wait=false && kubectl patch pv/spare -p '{"metadata":{"finalizers":null}}'`+
		" && kubectl wait --timeout=180s pvc/orders --for=jsonpath={.status.phase}=Lost && keelson undelete pv/spare --apply")
	c.mustShell(t, bound+" && "+remove+" && keelson undelete pvc/orders | kubectl create -f -")
	contains(t, c.mustShell(t, "keelson undelete pvc/orders --apply && "+bound+" && "+remove), "given its retained volume spare")
	c.kubectl(t, `{"apiVersion":"v1","kind":"PersistentVolumeClaim","metadata":{"name":"orders"},"spec":{`+spec+`,"resources":{"requests":{"storage":"1Gi"}}}}`, "create", "-f", "-")
	contains(t, c.mustShell(t, "keelson undelete pvc/orders --apply && "+bound+" && "+remove), "given its retained volume spare")
	c.kubectl(t, "", "patch", "pv/spare", "-p", `{"spec":{"claimRef":{"namespace":"bank"}}}`)
	contains(t, c.mustShell(t, "keelson undelete pvc/orders --apply"), "gets a new, empty volume: spare belongs to claim bank/orders")
	contains(t, c.mustShell(t, "keelson undelete pvc/orders --apply"), "does not use its former volume spare")
	if name := c.kubectl(t, "", "get", "pvc/orders", "-o", "jsonpath={.spec.volumeName}"); name != "" {
		t.Errorf("the claim names the volume %s", name)
	}
}

func contains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing from:\n%s", part, text)
		}
	}
}

func (c *cluster) startControllers(t *testing.T, flags ...string) *harness.Process {
	t.Helper()
	p := harness.StartProcess(t, c.dir, "kube-controller-manager", harness.Tool(t, "kube-controller-manager"), append([]string{
		"--kubeconfig=" + c.kubeconfig, "--secure-port=0", "--leader-elect=false", "--kube-api-qps=1000", "--kube-api-burst=1000",
		"--root-ca-file=" + c.config.CAFile, "--service-account-private-key-file=" + c.config.KeyFile,
		"--flex-volume-plugin-dir=" + filepath.Join(c.dir, "plugins"), "--pvclaimbinder-sync-period=1s",
		"--controllers=*,-pod-garbage-collector-controller", // it would delete the pods on nodes that do not exist
	}, flags...)...)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("end of the log of kube-controller-manager:\n%s", p.LogTail(20))
		}
	})
	return p
}

func (c *cluster) volume(t *testing.T) *corev1.PersistentVolume {
	t.Helper()
	volume, err := c.client.CoreV1().PersistentVolumes().Get(t.Context(), "disk", metav1.GetOptions{})
	testaid.Must(t, err)
	return volume
}

// populate fills the namespace shop, and does the work of a scheduler and an operator.
func (c *cluster) populate(t *testing.T) {
	t.Helper()
	c.kubectl(t, "", "create", "-f", "testdata/definitions.yaml")
	harness.Eventually(t, "the namespace and the definitions are ready", func() bool {
		served, err := c.client.Discovery().ServerResourcesForGroupVersion("test.keelson.io/v1")
		_, accountErr := c.client.CoreV1().ServiceAccounts("shop").Get(t.Context(), "default", metav1.GetOptions{})
		if err != nil || accountErr != nil || len(served.APIResources) < 3 {
			return false
		}
		_, err = c.tryKubectl("", "get", "ships,events.test.keelson.io")
		return err == nil
	})
	c.kubectl(t, "", "-n", "shop", "create", "-f", "testdata/every-kind.yaml")
	testaid.Must(t, c.client.CoreV1().Pods("shop").Bind(t.Context(),
		&corev1.Binding{ObjectMeta: metav1.ObjectMeta{Name: "scheduled"}, Target: corev1.ObjectReference{Name: "node-2"}}, metav1.CreateOptions{}))
	patch := func(args ...string) {
		c.kubectl(t, "", append([]string{"-n", "shop", "patch", "--type=merge"}, args...)...)
	}
	patch("sa/default", "-p", `{"metadata":{"annotations":{"role":"reader"}}}`)
	patch("ship/argo", "--subresource=status", "--type=json", "-p", `[{"op":"add","path":"/status","value":{"berth":"A7","pilot":null}}]`)
	for owner, dependents := range map[string][]string{"deploy/web": {"secret/password", "cm/empty"}, "ship/argo": {"ship/boat", "svc/fixed"}} {
		ref := strings.Fields(c.kubectl(t, "", "-n", "shop", "get", owner, "-o", "jsonpath={.apiVersion} {.kind} {.metadata.name} {.metadata.uid}"))
		patch(append(dependents, "-p", fmt.Sprintf(`{"metadata":{"ownerReferences":[{"apiVersion":%q,"kind":%q,"name":%q,"uid":%q,"controller":true}]}}`, ref[0], ref[1], ref[2], ref[3]))...)
	}
}

// unreliableProxy returns a kubeconfig whose server passes requests on, but loses the response
// to every patch, every custom resource and every eighth other write. To the cluster, that is
// a client that was killed. While refuse is set, it also rejects new claims.
func (c *cluster) unreliableProxy(t *testing.T) (kubeconfig string, refuse *atomic.Bool) {
	t.Helper()
	target, err := url.Parse(c.config.Host)
	testaid.Must(t, err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport, err = rest.TransportFor(c.config)
	testaid.Must(t, err)
	var writes atomic.Int64
	refuse = new(atomic.Bool)
	refuse.Store(true)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, "/persistentvolumeclaims") && refuse.Load():
			http.Error(w, "refused", http.StatusForbidden)
		case r.Method == http.MethodPatch || r.Method == http.MethodPost && (writes.Add(1)%8 == 0 || strings.Contains(r.URL.Path, "test.keelson.io")):
			proxy.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		default:
			proxy.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	kubeconfig = filepath.Join(c.dir, "unreliable")
	testaid.Must(t, os.WriteFile(kubeconfig, []byte("current-context: x\ncontexts: [{name: x, context: {cluster: c}}]\nclusters: [{name: c, cluster: {server: '"+server.URL+"'}}]"), 0o600))
	return kubeconfig, refuse
}

// generated counts the objects that controllers create for testdata/every-kind.yaml.
var generated = map[string]int{
	"Pod": 5, "ReplicaSet": 1, "ControllerRevision": 2, "EndpointSlice": 3, "PersistentVolumeClaim": 1, "ResourceClaim": 1, "Endpoints": 2,
}

// settled waits for the controllers, and returns the namespace and the objects in it that no
// controller has created, by the names that undelete gives them.
func (c *cluster) settled(t *testing.T) (objects map[string]*unstructured.Unstructured) {
	t.Helper()
	var waiting error
	defer func() {
		if waiting != nil {
			t.Log(waiting)
		}
	}()
	harness.Eventually(t, "the controllers have done their work", func() bool {
		objects, waiting = c.listShop(t)
		return waiting == nil
	})
	return objects
}

func (c *cluster) listShop(t *testing.T) (map[string]*unstructured.Unstructured, error) {
	t.Helper()
	lists, err := c.client.Discovery().ServerPreferredNamespacedResources()
	if err != nil {
		return nil, err
	}
	namespace, err := c.dynamic.Resource(corev1.SchemeGroupVersion.WithResource("namespaces")).Get(t.Context(), "shop", metav1.GetOptions{})
	testaid.Must(t, err)
	objects, counts := map[string]*unstructured.Unstructured{"namespace/shop": namespace}, make(map[string]int)
	for _, list := range lists {
		version, err := schema.ParseGroupVersion(list.GroupVersion)
		testaid.Must(t, err)
		for _, r := range list.APIResources {
			if !slices.Contains(r.Verbs, "list") || version.Group == "events.k8s.io" { // another view of the core events
				continue
			}
			found, err := c.dynamic.Resource(version.WithResource(r.Name)).Namespace("shop").List(t.Context(), metav1.ListOptions{})
			if err != nil {
				return nil, err
			}
			// compareObjects checks that the first two were there. Only kubelets create the third.
			if len(found.Items) == 0 && !slices.Contains([]string{"Lease", "Event", "PodCertificateRequest"}, r.Kind) {
				return nil, fmt.Errorf("the namespace has no %s", r.Kind)
			}
			for _, o := range found.Items {
				owner := metav1.GetControllerOf(&o)
				if generated[r.Kind] > 0 && (owner != nil || r.Kind == "Endpoints" && o.GetName() != "outside") {
					counts[r.Kind]++
				} else if version.Group != "" || r.Kind != "Event" || o.GetName() == "noise" {
					objects[strings.TrimSuffix(strings.ToLower(r.Kind)+"."+version.Group, ".")+"/"+o.GetName()] = &o
				}
			}
		}
	}
	if !maps.Equal(counts, generated) {
		return nil, fmt.Errorf("controllers have created %v, want %v", counts, generated)
	}
	for name, field := range map[string][]string{
		"configmap/kube-root-ca.crt":      {"data"},
		"secret/token":                    {"data", "token"},
		"deployment.apps/web":             {"metadata", "annotations", "deployment.kubernetes.io/revision"},
		"persistentvolumeclaim/data-db-0": {"status", "capacity"},
	} {
		if objects[name] == nil {
			return nil, errors.New("there is no " + name)
		}
		if _, found, _ := unstructured.NestedFieldNoCopy(objects[name].Object, field...); !found {
			return nil, fmt.Errorf("%s has no %s", name, field)
		}
	}
	return objects, nil
}

// flatten returns the fields of all objects by their paths. UIDs are replaced with the names of
// their objects, so that references compare equal only if they point to the same object.
func flatten(t *testing.T, objects map[string]*unstructured.Unstructured) map[string]map[string]string {
	t.Helper()
	var pairs []string
	for name, o := range objects {
		pairs = append(pairs, string(o.GetUID()), "UID of "+name)
	}
	uids, suffix := strings.NewReplacer(pairs...), regexp.MustCompile(`kube-api-access-\w+`)
	all := make(map[string]map[string]string)
	for name, o := range objects {
		all[name] = make(map[string]string)
		var walk func(path string, value any)
		walk = func(path string, value any) {
			if fields, _ := value.(map[string]any); len(fields) > 0 {
				for field, v := range fields {
					walk(path+"."+field, v)
				}
			} else if items, _ := value.([]any); len(items) > 0 {
				for i, v := range items {
					walk(fmt.Sprintf("%s[%d]", path, i), v)
				}
			} else {
				text, err := json.Marshal(value)
				testaid.Must(t, err)
				all[name][path[1:]] = suffix.ReplaceAllString(uids.Replace(string(text)), "kube-api-access")
			}
		}
		walk("", o.Object)
	}
	return all
}

// documentedDifferences reads the table of docs/undelete.md: the kind for each field.
func documentedDifferences(t *testing.T) map[string]string {
	t.Helper()
	root, err := harness.Root()
	testaid.Must(t, err)
	page, err := os.ReadFile(filepath.Join(root, "docs", "undelete.md"))
	testaid.Must(t, err)
	_, section, _ := strings.Cut(string(page), "\n## What differs after a restore\n")
	section, _, _ = strings.Cut(section, "\n#")
	kinds := make(map[string]string)
	for _, row := range regexp.MustCompile("(?m)^\\| ([^|]+) \\| (`[^|]+) \\|").FindAllStringSubmatch(section, -1) {
		for field := range strings.SplitSeq(row[2], ", ") {
			kinds[strings.Trim(field, "`")] = row[1]
		}
	}
	return kinds
}

func compareObjects(t *testing.T, before, after map[string]*unstructured.Unstructured) {
	t.Helper()
	documented, index := documentedDifferences(t), regexp.MustCompile(`\[\d+\]`)
	// These hold values that their authors chose, in fields that may otherwise differ.
	chosen := map[string]string{"service/fixed": "spec.", "service/outside": "spec.", "pod/pinned": "spec.", "secret/password": "data."}
	allowed := func(name, path string) bool {
		o := before[name]
		for field, kind := range documented {
			applies := kind == "all" || kind == o.GetKind() || kind == "built-in" && o.GroupVersionKind().Group != "test.keelson.io"
			if applies && regexp.MustCompile(`^`+regexp.QuoteMeta(field)+`($|[.\[])`).MatchString(index.ReplaceAllString(path, "[]")) {
				return chosen[name] == "" || !strings.HasPrefix(path, chosen[name])
			}
		}
		return false
	}
	old, now := flatten(t, before), flatten(t, after)
	var missing []string
	for _, name := range slices.Sorted(maps.Keys(old)) {
		if now[name] == nil {
			missing = append(missing, name)
			continue
		}
		paths := maps.Clone(old[name])
		maps.Copy(paths, now[name])
		for path := range paths {
			if old[name][path] != now[name][path] && !allowed(name, path) {
				t.Errorf("%s: %s was %s, and is %s", name, path, old[name][path], now[name][path])
			}
		}
	}
	if want := []string{"event/noise", "lease.coordination.k8s.io/lock"}; !slices.Equal(missing, want) || len(now) != len(old)-len(want) {
		t.Errorf("%d objects of %d are back; missing are %v, want only %v", len(now), len(old), missing, want)
	}
	if node := now["pod/scheduled"]["spec.nodeName"]; node != "" {
		t.Errorf("a pod that a scheduler had placed is pinned to %s", node)
	}
}
