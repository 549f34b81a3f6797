package apiserver

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// shopKinds has the kinds of the objects in the namespace.
const shopKinds = "deployments,statefulsets,cronjobs,configmaps,secrets,services,roles,persistentvolumeclaims,resourcequotas,ships"

// shop is a typical namespace. The service "fixed" requests a certain address and port;
// "web" does not. Both lie in the low bands, which the API server does not allocate at random.
const shop = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, labels: {app: web}}
spec: {replicas: 3, selector: {matchLabels: {app: web}}, template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: nginx}]}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec: {serviceName: db, selector: {matchLabels: {app: db}}, template: {metadata: {labels: {app: db}}, spec: {containers: [{name: db, image: postgres}]}}}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: nightly}
spec: {schedule: "0 3 * * *", jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: busybox}]}}}}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {text: "several\nlines\n", empty: ""}
---
apiVersion: v1
kind: Secret
metadata: {name: password}
stringData: {password: correct horse}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: fixed}
spec: {type: NodePort, clusterIP: 10.96.0.7, selector: {app: web}, ports: [{port: 80, nodePort: 30007}]}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: reader}
rules: [{apiGroups: [""], resources: [pods], verbs: [get]}]
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: few}
spec: {hard: {count/configmaps: "5"}}
`

// TestUndelete: keelson prints the objects of a kube-apiserver like kubectl. It restores
// a deleted namespace from the data that the server still has, from a backup, and from both
// after a compaction. The advice for a retained volume and for a damaged object works.
func TestUndelete(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, backend := range harness.Backends(t) {
		t.Run(string(backend), func(t *testing.T) {
			c := startCluster(t, backend, "--disable-admission-plugins=ServiceAccount") // no controller creates service accounts
			c.createShop(t)

			for _, args := range [][]string{
				{"get", shopKinds, "-n", "shop", "-o", "yaml"},
				{"get", shopKinds, "-n", "shop", "-o", "json", "--show-managed-fields"},
				{"get", "svc,ns,clusterroles,apiservices,crds", "-A", "-o", "yaml"},
				{"get", "deploy/web", "-n", "shop", "-o", "yaml"},
				{"get", shopKinds, "-n", "shop", "-o", "name"},
				{"get", "deploy,svc", "-n", "shop", "-l", "app=web", "-o", "name"},
			} {
				if release(t).Minor() < 34 && !slices.Contains(args, "name") {
					continue // its templates have "creationTimestamp: null", which keelson omits as later releases do
				}
				got := strings.Split(strings.TrimSpace(c.keelson(t, c.backend.Endpoint, append(args, "--show-secrets")...)), "\n")
				for i, want := range strings.Split(c.kubectl(t, "", args...), "\n") {
					if i >= len(got) || got[i] != want {
						t.Errorf("keelson %s: line %d is not kubectl's, %q:\n%s", strings.Join(args, " "), i+1, want, strings.Join(got[max(0, min(i, len(got))-5):min(i+1, len(got))], "\n"))
						break
					}
				}
			}
			before := c.shop(t)
			backup := filepath.Join(t.TempDir(), "backup.db")
			if out, err := exec.Command(harness.KeelsonBinary(t), "snapshot", "save", backup, "--endpoints="+c.backend.Endpoint).CombinedOutput(); err != nil {
				t.Fatalf("save: %v\n%s", err, out)
			}
			for _, from := range [][]string{{c.backend.Endpoint}, {backup}, {c.backend.Endpoint, backup}} {
				c.deleteShop(t)
				args := []string{"undelete", "ns/shop", "--show-secrets"}
				for _, more := range from[1:] {
					c.compact(t)
					args = append(args, "--from="+more)
				}
				c.kubectl(t, c.keelson(t, from[0], args...), "create", "-f", "-")
				if after := c.shop(t); !reflect.DeepEqual(before, after) {
					t.Errorf("from %s, what is there again is\n%v\nand was\n%v", from, after, before)
				}
			}
			c.followVolumeAdvice(t)
			c.followDamageAdvice(t)
			testaid.Must(t, c.api.Stop())
			testaid.Must(t, c.backend.Stop())
		})
	}
}

// keelson runs a command on the data at from.
func (c *cluster) keelson(t *testing.T, from string, args ...string) string {
	t.Helper()
	cmd := exec.Command(harness.KeelsonBinary(t), append(args, "--from="+from)...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		t.Fatalf("keelson %s: %v\n%s", strings.Join(args, " "), err, stderr.String())
	}
	return stdout.String()
}

// compact removes the history that the backend has.
func (c *cluster) compact(t *testing.T) {
	t.Helper()
	etcdctl := func(args ...string) []byte {
		out, err := exec.Command(harness.Tool(t, "etcdctl"), append(args, "--endpoints="+c.backend.Endpoint)...).Output()
		testaid.Must(t, err)
		return out
	}
	var now struct{ Header struct{ Revision int64 } }
	testaid.Must(t, json.Unmarshal(etcdctl("get", "none", "-w", "json"), &now))
	etcdctl("compact", fmt.Sprint(now.Header.Revision))
}

// shop returns the objects of the namespace, without the fields that the API server sets.
func (c *cluster) shop(t *testing.T) map[string]any {
	t.Helper()
	var list struct{ Items []map[string]any }
	testaid.Must(t, json.Unmarshal([]byte(c.kubectl(t, "", "get", shopKinds, "-n", "shop", "-o", "json")), &list))
	all := make(map[string]any)
	for _, item := range list.Items {
		metadata := item["metadata"].(map[string]any)
		name := item["kind"].(string) + "/" + metadata["name"].(string)
		for _, field := range []string{"uid", "resourceVersion", "creationTimestamp", "generation"} {
			delete(metadata, field)
		}
		delete(item, "status")
		if name == "Service/web" {
			spec := item["spec"].(map[string]any)
			delete(spec, "clusterIP")
			delete(spec, "clusterIPs")
			delete(spec["ports"].([]any)[0].(map[string]any), "nodePort")
		}
		all[name] = item
	}
	if len(all) != 11 {
		t.Errorf("the namespace has %d objects", len(all))
	}
	return all
}

// createShop fills the namespace.
func (c *cluster) createShop(t *testing.T) {
	t.Helper()
	c.kubectl(t, crd, "apply", "-f", "-")
	c.kubectl(t, "", "wait", "--for=condition=Established", "--timeout=180s", "crd/ships.test.keelson.io")
	c.kubectl(t, "", "create", "namespace", "shop")
	harness.Eventually(t, "the new resource is served", func() bool {
		_, err := c.tryKubectl(ship("argo", 1), "-n", "shop", "create", "-f", "-")
		return err == nil
	})
	c.kubectl(t, "", "-n", "shop", "create", "configmap", "old", "--from-literal=a=b")
	c.kubectl(t, "", "-n", "shop", "delete", "configmap", "old") // deleted on purpose, so it is not restored
	c.kubectl(t, shop, "-n", "shop", "create", "-f", "-")
}

// TestUndeleteAfterCompaction: with --history-retention, a namespace can be restored after the
// API server has compacted its deletion.
func TestUndeleteAfterCompaction(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	if os.Getenv("KEELSON_TEST_DATASTORE") == "memory" {
		t.Skip("data in memory has no history")
	}
	c := startOn(t, harness.StartServer(t, harness.Keelson, "--history-retention=1h"),
		"--disable-admission-plugins=ServiceAccount", "--etcd-compaction-interval=3s")
	c.createShop(t)
	before := c.shop(t)
	c.deleteShop(t)
	c.kubectl(t, "", "create", "namespace", "later")
	later := c.kubectl(t, "", "get", "namespace", "later", "-o", "jsonpath={.metadata.resourceVersion}")
	harness.Eventually(t, "the API server compacts the deletion", func() bool {
		c.kubectl(t, "", "annotate", "--overwrite", "namespace", "later", "x="+time.Now().String()) // a revision to compact
		out, _ := exec.Command(harness.Tool(t, "etcdctl"), "--endpoints="+c.backend.Endpoint, "get", "x", "--rev="+later).CombinedOutput()
		return strings.Contains(string(out), "has been compacted")
	})
	c.kubectl(t, c.keelson(t, c.backend.Endpoint, "undelete", "ns/shop", "--show-secrets"), "create", "-f", "-")
	if after := c.shop(t); !reflect.DeepEqual(before, after) {
		t.Errorf("what is there again is\n%v\nand was\n%v", after, before)
	}
	testaid.Must(t, c.api.Stop())
	testaid.Must(t, c.backend.Stop())
}

// deleteShop deletes the namespace, and does the work of its controller.
func (c *cluster) deleteShop(t *testing.T) {
	t.Helper()
	c.kubectl(t, "", "delete", "namespace", "shop", "--wait=false")
	c.kubectl(t, "", "-n", "shop", "patch", "pvc", "data", "-p", `{"metadata":{"finalizers":null}}`)
	c.kubectl(t, "", "-n", "shop", "delete", shopKinds, "--all")
	api := c.client.CoreV1().Namespaces()
	ns, err := api.Get(t.Context(), "shop", metav1.GetOptions{})
	testaid.Must(t, err)
	ns.Spec.Finalizers = nil
	_, err = api.Finalize(t.Context(), ns, metav1.UpdateOptions{})
	testaid.Must(t, err)
}
