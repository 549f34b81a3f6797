package apiserver

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/yaml"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestKubeadmMigration runs the commands that docs/migration.md has for the static pod of
// kubeadm's etcd. keelson replaces etcd, and etcd replaces keelson again, under a running
// kube-apiserver. No acknowledged write is lost, and a watch misses nothing. The log says
// how long the kube-apiserver had no store.
func TestKubeadmMigration(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	if !inOwnNetwork(t) {
		return
	}
	page := migrationPage(t)
	cp1 := newKubelet(t, newControlPlane(t, "cp1", "192.0.2.1", ""), page)
	cp1.manifest("etcd", "etcd", "local")
	testaid.Must(t, os.Rename(filepath.Join(cp1.dir, "etcd.yaml"), cp1.manifestFile()))
	cp1.sync()
	nodes := []*kubelet{cp1}
	for i, address := range []string{"192.0.2.2", "192.0.2.3"} {
		n := newKubelet(t, newControlPlane(t, fmt.Sprint("cp", i+2), address, cp1.pki("")), page)
		n.join(cp1.client(), func(pod corev1.Pod) {
			text, err := yaml.Marshal(pod)
			testaid.Must(t, err)
			testaid.Must(t, os.WriteFile(n.manifestFile(), text, 0o600))
			n.sync()
		})
		nodes = append(nodes, n)
	}
	c := cp1.startAPI()
	c.kubectl(t, "", "create", "namespace", "made-on-etcd")
	for _, n := range nodes {
		n.steps(commandsBelow(t, page, ""))
	}
	w := startWriter(t, c)
	others := commandsBelow(t, page, "Three control plane nodes")
	leave, join := others[:4], others[4:]

	for _, step := range []struct{ to, heading string }{
		{"keelson", "Switching a single member"},
		{"etcd", "Back to etcd in the static pod"},
	} {
		before := cp1.stored()
		timed := func(what string, do func()) {
			t.Helper()
			w.begin()
			do()
			w.wait()
			t.Logf("%s: kube-apiserver had no store for %v", what, w.pause().Round(100*time.Millisecond))
		}
		timed("members leave", func() {
			nodes[2].steps(leave)
			nodes[1].steps(leave)
		})
		timed("to "+step.to, func() { cp1.steps(commandsBelow(t, page, step.heading)) })
		timed("members join "+step.to, func() {
			for _, n := range nodes[1:] {
				for _, command := range join {
					n.shell(strings.ReplaceAll(command, "/root/keelson.yaml", "/root/"+step.to+".yaml"))
				}
			}
		})
		for _, n := range nodes {
			if after := n.stored(); !slices.Equal(after, before) {
				t.Errorf("%s has %d objects on %s, and there were %d before:\n%s\n%s", step.to, len(after), n.name, len(before), after, before)
			}
		}
		c.kubectl(t, "", "create", "namespace", "made-after-"+step.to)
	}
	w.stop()
	if _, err := os.Stat(filepath.Join(cp1.dir, "patches", "etcd.yaml")); err == nil {
		t.Error("the patch remains, so the next upgrade would switch to keelson again")
	}
}

// kubelet runs the static pod etcd of a control plane node according to its manifest.
type kubelet struct {
	*controlPlane
	paths   *strings.Replacer // translates the page's paths
	exports string            // commands that run before all others
	running []byte            // the manifest of the running pod
	etcd    *harness.Process
}

// newKubelet returns a kubelet whose node has the page's patch, and no pod yet.
func newKubelet(t *testing.T, n *controlPlane, page string) *kubelet {
	t.Helper()
	k := &kubelet{controlPlane: n, paths: strings.NewReplacer(
		"/etc/kubernetes", n.dir, "/var/lib/etcd", filepath.Join(n.dir, "data"), "/root", filepath.Join(n.dir, "root"),
		"10.0.0.2", n.address, "10.0.0.", "192.0.2.", "cp2", n.name, // the page has the commands for cp2
	)}
	for _, dir := range []string{"manifests", "patches", "root", "bin"} {
		testaid.Must(t, os.Mkdir(filepath.Join(n.dir, dir), 0o700))
	}
	for name, program := range map[string]string{
		"keelson": harness.KeelsonBinary(t), "kubectl": harness.Tool(t, "kubectl"), "etcdctl": harness.Tool(t, "etcdctl"), "etcdutl": harness.Tool(t, "etcdutl"),
	} {
		testaid.Must(t, os.Symlink(program, filepath.Join(n.dir, "bin", name)))
	}
	// When the command that changes a manifest returns, the old pod has ended.
	testaid.Must(t, os.WriteFile(filepath.Join(n.dir, "bin", "crictl"), []byte("#!/bin/sh\n"), 0o700))
	_, patch, _ := strings.Cut(page, "```yaml\n")
	patch, _, found := strings.Cut(patch, "```\n")
	if !found {
		t.Fatal("the page has no patch")
	}
	testaid.Must(t, os.WriteFile(filepath.Join(n.dir, "patches", "etcd.yaml"), []byte(patch), 0o600))
	return k
}

func (k *kubelet) manifestFile() string { return filepath.Join(k.dir, "manifests", "etcd.yaml") }

func (k *kubelet) steps(commands []string) {
	k.t.Helper()
	for i, command := range commands {
		if strings.Contains(command, "&& cp /root/keelson.yaml") {
			// A kubelet reacts late, so the next command must not be satisfied by the old etcd.
			command += " && ! timeout 2 bash -c '" + commands[i+1] + "'"
		}
		k.shell(command)
	}
}

// shell runs a command of the page, and then does what a kubelet would do.
func (k *kubelet) shell(command string) {
	k.t.Helper()
	if strings.HasPrefix(command, "export ") {
		k.exports += k.paths.Replace(command) + "\n"
		return
	}
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", k.exports+k.paths.Replace(command))
	cmd.Env = append(os.Environ(), "PATH="+filepath.Join(k.dir, "bin")+":"+os.Getenv("PATH"), "KUBECONFIG="+filepath.Join(k.dir, "super-admin.conf"))
	out, err := cmd.CombinedOutput()
	if err != nil {
		k.t.Fatalf("%s\n%v\n%s", command, err, out)
	}
	k.t.Logf("%s\n%s", command, out)
	k.sync()
}

// sync stops the pod if its manifest was changed or removed, and starts the new one if
// there is one.
func (k *kubelet) sync() {
	k.t.Helper()
	manifest, err := os.ReadFile(k.manifestFile())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		k.t.Fatal(err)
	}
	if bytes.Equal(manifest, k.running) {
		return
	}
	began := time.Now()
	if k.running != nil {
		err := k.etcd.Stop() // a removed member has ended already
		k.t.Logf("the pod has ended after %v: %v", time.Since(began), err)
	}
	if k.running = manifest; manifest == nil {
		return
	}
	var pod corev1.Pod
	testaid.Must(k.t, yaml.UnmarshalStrict(manifest, &pod))
	program := harness.Tool(k.t, "etcd")
	for _, mount := range pod.Spec.Containers[0].VolumeMounts {
		if mount.MountPath == "/usr/local/bin/etcd" {
			program = harness.KeelsonBinary(k.t)
		}
	}
	if program != harness.KeelsonBinary(k.t) {
		// Older kubeadms write flags of etcd 3.5 that keelson accepts, but etcd 3.7 does not.
		pod.Spec.Containers[0].Command = slices.DeleteFunc(pod.Spec.Containers[0].Command, func(arg string) bool {
			return strings.HasPrefix(arg, "--experimental-")
		})
	}
	k.etcd = k.run(pod, program)
	if slices.Contains(pod.Spec.Containers[0].Command, "--initial-cluster-state=existing") {
		return // it is not ready before it is promoted
	}
	k.probe(k.etcd, pod)
	k.t.Logf("the pod is ready after %v", time.Since(began))
}

// stored returns the objects on the server, with their revisions, of kinds that change
// only on request.
func (k *kubelet) stored() (objects []string) {
	k.t.Helper()
	for _, kind := range []string{"clusterroles", "clusterrolebindings", "namespaces", "priorityclasses", "services/specs"} {
		var out []byte
		// A promoted member refuses clients until it knows of its promotion.
		testaid.Must(k.t, k.etcd.WaitReady(patience, func(ctx context.Context) (err error) {
			cmd := exec.CommandContext(ctx, harness.Tool(k.t, "etcdctl"), "--endpoints=https://"+k.address+":2379", "--cacert="+k.pki("etcd/ca.crt"),
				"--cert="+k.pki("etcd/healthcheck-client.crt"), "--key="+k.pki("etcd/healthcheck-client.key"),
				"get", "--prefix", "/registry/"+kind+"/", "--write-out=json")
			var stderr bytes.Buffer
			cmd.Stderr = &stderr
			if out, err = cmd.Output(); err != nil {
				return fmt.Errorf("etcdctl: %w: %s", err, stderr.Bytes())
			}
			return nil
		}))
		var answer struct{ Kvs []json.RawMessage }
		testaid.Must(k.t, json.Unmarshal(out, &answer))
		if len(answer.Kvs) == 0 {
			k.t.Fatalf("there are no %s", kind)
		}
		for _, kv := range answer.Kvs {
			objects = append(objects, string(kv))
		}
	}
	return objects
}

// writer changes an object all the time, and watches it.
type writer struct {
	t       *testing.T
	api     typedcorev1.ConfigMapInterface
	cancel  context.CancelFunc // ends the writes
	unwatch context.CancelFunc
	written chan write
	told    chan string // versions that the watch has received
	writes  []write
	from    int // index of the first write since begin
}

// write is an acknowledged write.
type write struct {
	version string
	at      time.Time
}

const counter = "counter"

func startWriter(t *testing.T, c *cluster) *writer {
	t.Helper()
	config, err := clientcmd.BuildConfigFromFlags("", c.kubeconfig)
	testaid.Must(t, err)
	config.QPS = -1
	client, err := kubernetes.NewForConfig(config)
	testaid.Must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	watching, unwatch := context.WithCancel(t.Context())
	w := &writer{t: t, api: client.CoreV1().ConfigMaps("default"), cancel: cancel, unwatch: unwatch, written: make(chan write, 1<<20), told: make(chan string, 1<<20)}
	cm, err := w.api.Create(ctx, configMap(counter, "0"), metav1.CreateOptions{})
	testaid.Must(t, err)
	go w.watch(watching, cm.ResourceVersion)
	go w.write(ctx, cm)
	return w
}

// write writes the object again, based on the version in the last response. After an
// error the store has either that version or the new one.
func (w *writer) write(ctx context.Context, cm *corev1.ConfigMap) {
	defer close(w.written)
	for n := 1; ctx.Err() == nil; n++ {
		next := cm.DeepCopy()
		next.Data["key"] = strconv.Itoa(n)
		for {
			try, cancel := context.WithTimeout(ctx, time.Second)
			fresh, err := w.api.Update(try, next, metav1.UpdateOptions{})
			if err != nil {
				fresh, err = w.api.Get(try, counter, metav1.GetOptions{})
			}
			cancel()
			if ctx.Err() != nil {
				return
			}
			if err == nil && fresh.Data["key"] == next.Data["key"] {
				cm = fresh
				break
			}
			if err == nil && fresh.ResourceVersion != cm.ResourceVersion {
				w.t.Errorf("version %s of %s was acknowledged, and now there is %s of %s", cm.ResourceVersion, cm.Data["key"], fresh.ResourceVersion, fresh.Data["key"])
				return
			}
			time.Sleep(10 * time.Millisecond) // there is no signal when the store is back
		}
		w.written <- write{cm.ResourceVersion, time.Now()}
	}
}

// watch notes every version that it receives. After the end of a watch, a new one
// continues after the last version.
func (w *writer) watch(ctx context.Context, from string) {
	defer close(w.told)
	for ctx.Err() == nil {
		watch, err := w.api.Watch(ctx, metav1.ListOptions{ResourceVersion: from, FieldSelector: "metadata.name=" + counter})
		if err != nil {
			time.Sleep(10 * time.Millisecond) // there is no signal when the store is back
			continue
		}
		for event := range watch.ResultChan() {
			cm, ok := event.Object.(*corev1.ConfigMap)
			if err := apierrors.FromObject(event.Object); !ok && apierrors.IsResourceExpired(err) {
				w.t.Errorf("the watch from %s: %v", from, err)
				return
			} else if !ok {
				break // the store is away
			}
			from = cm.ResourceVersion
			w.told <- from
		}
		watch.Stop()
	}
}

// begin forgets earlier pauses.
func (w *writer) begin() {
	w.wait()
	w.from = len(w.writes) - 1
}

// wait waits for a write that begins after the call.
func (w *writer) wait() {
	w.t.Helper()
	deadline := time.After(patience)
	for now, more := time.Now(), 0; more < 2; {
		select {
		case one, ok := <-w.written:
			if !ok {
				w.t.Fatal("the writer has ended")
			}
			if w.writes = append(w.writes, one); one.at.After(now) {
				more++
			}
		case <-deadline:
			w.t.Fatalf("kube-apiserver takes no writes for %v", patience)
		}
	}
}

// pause returns the longest time between two writes since begin.
func (w *writer) pause() (longest time.Duration) {
	for i := w.from + 1; i < len(w.writes); i++ {
		longest = max(longest, w.writes[i].at.Sub(w.writes[i-1].at))
	}
	return longest
}

// stop ends the writes, and checks that the watch has received all of them in order.
func (w *writer) stop() {
	w.t.Helper()
	w.cancel()
	for one := range w.written {
		w.writes = append(w.writes, one)
	}
	deadline := time.After(patience)
	for _, one := range w.writes {
		for told := ""; told != one.version; {
			select {
			case version, ok := <-w.told:
				if !ok {
					w.t.Fatalf("the watch has ended before it was told version %s", one.version)
				}
				told = version
			case <-deadline:
				w.t.Fatalf("the watch was not told version %s, or not in its turn", one.version)
			}
		}
	}
	w.unwatch()
	w.t.Logf("the watch was told all %d writes", len(w.writes))
}

// migrationPage returns the section about kubeadm's static pod in docs/migration.md.
func migrationPage(t *testing.T) string {
	t.Helper()
	root, err := harness.Root()
	testaid.Must(t, err)
	page, err := os.ReadFile(filepath.Join(root, "docs", "migration.md"))
	testaid.Must(t, err)
	_, section, found := strings.Cut(string(page), "\n## In kubeadm's static pod\n")
	if !found {
		t.Fatal("the page has no such section")
	}
	section, _, _ = strings.Cut(section, "\n## ")
	return section
}

// commandsBelow returns the commands below a heading of a section, or before the first
// heading.
func commandsBelow(t *testing.T, section, heading string) (commands []string) {
	t.Helper()
	from := "\n### " + heading + "\n"
	if heading == "" {
		from = "```\n\n" // the end of the patch
	}
	_, text, _ := strings.Cut(section, from)
	text, _, _ = strings.Cut(text, "\n### ")
	for line := range strings.Lines(strings.ReplaceAll(text, "\\\n", "")) {
		if command, ok := strings.CutPrefix(line, "    "); ok {
			commands = append(commands, strings.TrimSpace(command))
		}
	}
	if len(commands) == 0 {
		t.Fatalf("there are no commands below %q", heading)
	}
	return commands
}
