package apiserver

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
)

// shell runs a command line with keelson, kubectl and etcdctl set up for the cluster.
func (c *cluster) shell(t *testing.T, line string) (string, error) {
	t.Helper()
	bin := t.TempDir()
	for name, program := range map[string]string{"keelson": harness.KeelsonBinary(t), "kubectl": harness.Tool(t, "kubectl"), "etcdctl": harness.Tool(t, "etcdctl")} {
		testaid.Must(t, os.Symlink(program, filepath.Join(bin, name)))
	}
	cmd := exec.Command("bash", "-o", "pipefail", "-c", line)
	cmd.Dir = bin
	cmd.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "HOME="+c.dir, "KUBECONFIG="+c.kubeconfig,
		"ETCDCTL_ENDPOINTS="+c.backend.Endpoint, "ETCDCTL_COMMAND_TIMEOUT=60s")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (c *cluster) mustShell(t *testing.T, line string) string {
	t.Helper()
	out, err := c.shell(t, line)
	if err != nil {
		t.Fatalf("%s\n%v\n%s", line, err, out)
	}
	return out
}

// followVolumeAdvice restores a deleted claim, and runs the patch that undelete prints for its
// volume. No controller runs, so the test binds and releases the volume itself.
func (c *cluster) followVolumeAdvice(t *testing.T) {
	t.Helper()
	c.kubectl(t, `{"apiVersion":"v1","kind":"PersistentVolumeClaim","metadata":{"name":"orders"},
		"spec":{"accessModes":["ReadWriteOnce"],"resources":{"requests":{"storage":"1Gi"}},"volumeName":"disk"}}`, "-n", "default", "create", "-f", "-")
	claim, err := c.client.CoreV1().PersistentVolumeClaims("default").Get(t.Context(), "orders", metav1.GetOptions{})
	testaid.Must(t, err)
	c.kubectl(t, fmt.Sprintf(`{"apiVersion":"v1","kind":"PersistentVolume","metadata":{"name":"disk"},
		"spec":{"accessModes":["ReadWriteOnce"],"capacity":{"storage":"1Gi"},"hostPath":{"path":"/disk"},"persistentVolumeReclaimPolicy":"Retain",
		"claimRef":{"namespace":"default","name":"orders","uid":%q,"resourceVersion":%q}}}`, claim.UID, claim.ResourceVersion), "create", "-f", "-")
	set := func(phase, uid string) {
		c.kubectl(t, "", "patch", "pv", "disk", "-p", fmt.Sprintf(`{"spec":{"claimRef":{"uid":%q}}}`, uid))
		c.kubectl(t, "", "patch", "pv", "disk", "--subresource=status", "-p", fmt.Sprintf(`{"status":{"phase":%q}}`, phase))
	}
	c.kubectl(t, "", "-n", "default", "delete", "pvc", "orders", "--wait=false")
	c.kubectl(t, "", "-n", "default", "patch", "pvc", "orders", "-p", `{"metadata":{"finalizers":null}}`)

	out := c.mustShell(t, "keelson undelete pvc/orders -n default | kubectl create -f -")
	_, patch, found := strings.Cut(out, "run kubectl ")
	if !found {
		t.Fatalf("no advice:\n%s", out)
	}
	patch, _, _ = strings.Cut("kubectl "+patch, "\n")
	for phase, uid := range map[string]string{"Bound": string(claim.UID), "Released": "a-later-claim"} {
		set(phase, uid)
		if out, err := c.shell(t, patch); err == nil {
			t.Errorf("the patch changed a volume that is %s, with the claim %s: %s", phase, uid, out)
		}
	}
	set("Released", string(claim.UID))
	c.mustShell(t, patch)
	volume, err := c.client.CoreV1().PersistentVolumes().Get(t.Context(), "disk", metav1.GetOptions{})
	testaid.Must(t, err)
	if ref := volume.Spec.ClaimRef; ref == nil || *ref != (corev1.ObjectReference{Namespace: "default", Name: "orders"}) {
		t.Errorf("claimRef is %v, want only the namespace and name of the claim", ref)
	}
	if name := c.kubectl(t, "", "-n", "default", "get", "pvc", "orders", "-o", "jsonpath={.spec.volumeName}"); name != "disk" {
		t.Errorf("the restored claim names the volume %q", name)
	}
}

// damageCommands returns the commands of docs/objects.md#a-damaged-object.
func damageCommands(t *testing.T) []string {
	t.Helper()
	root, err := harness.Root()
	testaid.Must(t, err)
	page, err := os.ReadFile(filepath.Join(root, "docs", "objects.md"))
	testaid.Must(t, err)
	_, text, _ := strings.Cut(string(page), "# A damaged object\n")
	text, _, _ = strings.Cut(text, "\n##")
	text = strings.ReplaceAll(text, "ETCDCTL_ENDPOINTS=unix:///run/keelson/keelson.sock ", "") // the shell has the test's server
	var commands []string
	for line := range strings.Lines(strings.ReplaceAll(text, "\\\n", "")) {
		if command, ok := strings.CutPrefix(line, "    "); ok {
			commands = append(commands, strings.TrimSpace(command))
		}
	}
	if len(commands) == 0 {
		t.Fatal("the section has no commands")
	}
	return commands
}

// followDamageAdvice damages a ConfigMap, and repairs it with the commands of docs/objects.md.
func (c *cluster) followDamageAdvice(t *testing.T) {
	t.Helper()
	commands, dir := damageCommands(t), t.TempDir()
	c.kubectl(t, "", "-n", "shop", "delete", "resourcequota", "few") // it limits the number of ConfigMaps
	for _, copies := range intactCopyCases {
		copies.prepare(t, c, dir, commands[0])
	}
	c.kubectl(t, "", "-n", "shop", "create", "configmap", "app", "--from-literal=a=b")
	show := []string{"-n", "shop", "get", "cm", "app", "-o", "jsonpath={.metadata.uid} {.data}"}
	before := c.kubectl(t, "", show...)
	revision := c.kubectl(t, "", "-n", "shop", "get", "cm", "app", "-o", "jsonpath={.metadata.resourceVersion}")
	save, confirm, repair := commands[0], strings.ReplaceAll(commands[1], "48235", revision), commands[2:]
	// A read at a revision waits until the cache has reached it.
	c.kubectl(t, "", "get", "--raw", "/api/v1/namespaces/shop/configmaps/app?resourceVersion="+revision)
	if log := c.mustShell(t, save+" -v=6"); !strings.Contains(log, "configmaps/app?resourceVersion=0") {
		t.Errorf("%s reads the store, and would miss the copy in the cache:\n%s", save, log)
	}
	cached := c.mustShell(t, save+" && cat cached.json")
	reads := c.configMapReads(t)
	if out := c.mustShell(t, confirm); !strings.Contains(out, `"data":{"a":"b"}`) || c.configMapReads(t) == reads {
		t.Errorf("%s does not read the object from the store, and would miss damage on the disk:\n%s", confirm, out)
	}
	c.mustShell(t, "keelson check --objects && etcdctl put /registry/configmaps/shop/app damaged")
	if out, err := c.shell(t, "keelson check --objects"); err == nil || !strings.Contains(out, "/registry/configmaps/shop/app") {
		t.Errorf("check misses the damage: %v\n%s", err, out)
	}
	if out, err := c.tryKubectl("", show...); err == nil {
		t.Errorf("the API server reads the damaged object: %s", out)
	}
	newest := c.mustShell(t, `keelson check --objects | sed -n '$s/.*revision \([0-9]*\).*/\1/p'; true`)
	confirm = strings.ReplaceAll(commands[1], "48235", strings.TrimSpace(newest))
	if out, err := c.shell(t, confirm); err == nil || strings.Contains(out, "BadRequest") {
		t.Errorf("%s does not confirm the damage: %v\n%s", confirm, err, out)
	}
	for _, command := range repair {
		c.mustShell(t, strings.ReplaceAll(command, "48230", revision))
	}
	c.mustShell(t, "keelson check --objects && kubectl get cm -A && kubectl -n shop label cm app repaired=yes")
	if after := c.kubectl(t, "", show...); after != before {
		t.Errorf("the repaired object is %s, and was %s", after, before)
	}
	c.mustShell(t, "etcdctl put /registry/configmaps/shop/app <<'END'\n"+cached+"END")
	c.mustShell(t, "keelson check --objects && kubectl -n shop label --overwrite cm app repaired=again")
	if after := c.kubectl(t, "", show...); after != before {
		t.Errorf("the object from the cache is %s, and was %s", after, before)
	}
	for _, copies := range intactCopyCases {
		copies.repair(t, c, dir, repair[len(repair)-1])
	}
}

// intactCopies describes a ConfigMap that had the value "old", then "new", and was then damaged.
type intactCopies struct {
	name      string
	cached    string // the value in cached.json
	backup    bool   // a backup has the old value
	compacted bool
	want      string // the file to store
}

var intactCopyCases = []intactCopies{
	{name: "stale-cache", cached: "old", want: "sound.json"},
	{name: "older-backup", cached: "new", backup: true, compacted: true, want: "cached.json"},
	{name: "only-cache", cached: "new", compacted: true, want: "cached.json"},
}

// shell runs a command of the manual for this object, in a subdirectory of dir.
func (i intactCopies) shell(t *testing.T, c *cluster, dir, line string) {
	t.Helper()
	c.mustShell(t, fmt.Sprintf("mkdir -p %[1]q && cd %[1]q && %s", filepath.Join(dir, i.name), strings.ReplaceAll(line, "/app", "/"+i.name)))
}

// prepare writes both values and saves the copies. It runs before any damage, which stops the
// cache of all ConfigMaps at an unknown time.
func (i intactCopies) prepare(t *testing.T, c *cluster, dir, save string) {
	t.Helper()
	for _, value := range []string{"old", "new"} {
		manifest := fmt.Sprintf(`{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":%q},"data":{"a":%q}}`, i.name, value)
		revision := c.kubectl(t, manifest, "-n", "shop", "apply", "-f", "-", "-o", "jsonpath={.metadata.resourceVersion}")
		if value == i.cached {
			i.shell(t, c, dir, "kubectl get --raw '/api/v1/namespaces/shop/configmaps/app?resourceVersion="+revision+"' && "+save)
		}
		if value == "old" && i.backup {
			i.shell(t, c, dir, "keelson snapshot save backup.db")
		}
	}
}

// repair damages the object, and stores the copy that the manual's rule chooses.
func (i intactCopies) repair(t *testing.T, c *cluster, dir, command string) {
	t.Helper()
	i.shell(t, c, dir, "etcdctl put /registry/configmaps/shop/app damaged")
	if i.compacted {
		c.compact(t)
	}
	from := ""
	if i.backup {
		from = " --from=backup.db"
	}
	get, put, _ := strings.Cut(command, "&&")
	i.shell(t, c, dir, "for r in $(keelson log cm/app -n shop"+from+" | grep -oE '^[0-9]+' | sort -rn); do "+
		strings.Replace(get, "48230", "$r"+from, 1)+" && break; rm sound.json; done")
	chosen, sound := "sound.json", resourceVersionIn(t, filepath.Join(dir, i.name, "sound.json"))
	if resourceVersionIn(t, filepath.Join(dir, i.name, "cached.json")) > sound {
		chosen = "cached.json"
	}
	if chosen != i.want || (sound > 0) != (i.backup || !i.compacted) {
		t.Errorf("%s: the rule chooses %s, want %s; the last intact revision is %d", i.name, chosen, i.want, sound)
	}
	i.shell(t, c, dir, strings.Replace(put, "sound.json", chosen, 1)+" && keelson check --objects")
	if got := c.kubectl(t, "", "-n", "shop", "get", "cm", i.name, "-o", "jsonpath={.data.a}"); got != "new" {
		t.Errorf("%s: the repaired object has the value %q, want the newest", i.name, got)
	}
}

// resourceVersionIn returns the resourceVersion of the object in a file, or 0 if there is no file.
func resourceVersionIn(t *testing.T, file string) int64 {
	t.Helper()
	data, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		return 0
	}
	testaid.Must(t, err)
	var o metav1.PartialObjectMetadata
	testaid.Must(t, json.Unmarshal(data, &o))
	version, err := strconv.ParseInt(o.ResourceVersion, 10, 64)
	testaid.Must(t, err)
	return version
}

// configMapReads returns the metrics that count kube-apiserver's reads of ConfigMaps from the store.
func (c *cluster) configMapReads(t *testing.T) string {
	t.Helper()
	return c.mustShell(t, `kubectl get --raw /metrics | sed -En '/^etcd_requests_total.*operation="(get|list)".*configmaps/p'`)
}
