package apiserver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	kubeadmapi "k8s.io/kubernetes/cmd/kubeadm/app/apis/kubeadm"
	etcdphase "k8s.io/kubernetes/cmd/kubeadm/app/phases/etcd"
	configutil "k8s.io/kubernetes/cmd/kubeadm/app/util/config"
	etcdutil "k8s.io/kubernetes/cmd/kubeadm/app/util/etcd"
	"sigs.k8s.io/yaml"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestKubeadm: the static pods that kubeadm writes run with keelson instead of the
// program etcd, and no other change. Their probes succeed, kube-apiserver runs on
// keelson, and kubeadm's client can add, promote and remove a node.
func TestKubeadm(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	if !inOwnNetwork(t) {
		return
	}
	first := newControlPlane(t, "node1", "192.0.2.1", "")
	pod := first.manifest("etcd", "etcd", "local")
	etcd := first.run(pod, harness.KeelsonBinary(t))
	first.probe(etcd, pod)

	c := first.startAPI()
	c.kubectl(t, "", "create", "namespace", "made-by-kubeadm")

	client := first.client()
	testaid.Must(t, client.CheckClusterHealth())
	second := newControlPlane(t, "node2", "192.0.2.2", first.pki(""))
	id := second.join(client, func(pod corev1.Pod) { second.run(pod, harness.KeelsonBinary(t)) })
	if _, err := client.WaitForClusterAvailable(60, time.Second); err != nil {
		t.Errorf("with two nodes: %v", err)
	}
	members, err := client.RemoveMember(id)
	if err != nil || len(members) != 1 {
		t.Errorf("after node2 was removed the members are %v, %v", members, err)
	}
	c.kubectl(t, "", "get", "namespace", "made-by-kubeadm")
}

// controlPlane is a node that kubeadm sets up.
type controlPlane struct {
	t                  *testing.T
	name, address, dir string
}

// newControlPlane returns a node with all certificates. etcd checks the address of a
// caller, but on one machine a node may seem to call from another node's address. So
// nodes share the authorities in the directory authorities, if it is given.
func newControlPlane(t *testing.T, name, address, authorities string) *controlPlane {
	t.Helper()
	n := &controlPlane{t: t, name: name, address: address, dir: harness.TempDir(t)}
	testaid.Must(t, os.MkdirAll(n.pki("etcd"), 0o700))
	if authorities != "" {
		for _, file := range []string{"ca.crt", "ca.key", "etcd/ca.crt", "etcd/ca.key", "front-proxy-ca.crt", "front-proxy-ca.key", "sa.key", "sa.pub"} {
			content, err := os.ReadFile(filepath.Join(authorities, file))
			testaid.Must(t, err)
			testaid.Must(t, os.WriteFile(n.pki(file), content, 0o600))
		}
	}
	testaid.Must(t, os.WriteFile(n.configFile(), fmt.Appendf(nil, `apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: %s}
nodeRegistration: {name: %s, criSocket: unix:///run/none.sock}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: %s
certificatesDir: %s
etcd: {local: {dataDir: %s/data, peerCertSANs: [192.0.2.1, 192.0.2.2, 192.0.2.3]}}
`, address, name, release(t).Version, n.pki(""), n.dir), 0o600))
	n.kubeadm("init", "phase", "certs", "all")
	return n
}

func (n *controlPlane) pki(file string) string { return filepath.Join(n.dir, "pki", file) }

func (n *controlPlane) configFile() string { return filepath.Join(n.dir, "kubeadm.yaml") }

func (n *controlPlane) config() *kubeadmapi.InitConfiguration {
	n.t.Helper()
	cfg, err := configutil.LoadInitConfigurationFromFile(n.configFile(), configutil.LoadOrDefaultConfigurationOptions{SkipCRIDetect: true})
	testaid.Must(n.t, err)
	return cfg
}

func (n *controlPlane) endpoint() *kubeadmapi.APIEndpoint {
	return &kubeadmapi.APIEndpoint{AdvertiseAddress: n.address, BindPort: 6443}
}

func (n *controlPlane) kubeadm(args ...string) {
	n.t.Helper()
	cmd := exec.Command(harness.Tool(n.t, "kubeadm"), append(args, "--config="+n.configFile())...)
	cmd.Env = append(os.Environ(), "KUBEADM_INIT_DRYRUN_DIR="+n.dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		n.t.Fatalf("kubeadm %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// manifest makes kubeadm write the static pod called name, in a phase of its init.
func (n *controlPlane) manifest(name string, phase ...string) (pod corev1.Pod) {
	n.t.Helper()
	n.kubeadm(append([]string{"init", "phase"}, append(phase, "--dry-run")...)...)
	file := filepath.Join(n.dir, name+".yaml")
	if below, _ := filepath.Glob(filepath.Join(n.dir, "tmp/kubeadm-init-dryrun*", name+".yaml")); below != nil { // as older releases do
		testaid.Must(n.t, os.Rename(below[0], file))
	}
	text, err := os.ReadFile(file)
	testaid.Must(n.t, err)
	testaid.Must(n.t, yaml.UnmarshalStrict(text, &pod))
	return pod
}

// here replaces 127.0.0.1, which several nodes on one machine cannot share.
func (n *controlPlane) here(text string) string {
	return strings.ReplaceAll(text, "127.0.0.1", "127.0.0"+n.address[strings.LastIndexByte(n.address, '.'):])
}

// run starts the command of a static pod with another program.
func (n *controlPlane) run(pod corev1.Pod, program string) *harness.Process {
	n.t.Helper()
	command := pod.Spec.Containers[0].Command
	path := filepath.Join(n.dir, command[0])
	_ = os.Remove(path) // of the previous pod
	testaid.Must(n.t, os.Symlink(program, path))
	var args []string
	for _, variable := range pod.Spec.Containers[0].Env {
		args = append(args, variable.Name+"="+variable.Value)
	}
	args = append(append(args, path), command[1:]...)
	for i := range args {
		args[i] = n.here(args[i])
	}
	return harness.StartProcess(n.t, n.dir, command[0], "env", args...)
}

// client returns kubeadm's client for the node's etcd.
func (n *controlPlane) client() *etcdutil.Client {
	n.t.Helper()
	client, err := etcdutil.New([]string{"https://" + n.address + ":2379"}, n.pki("etcd/ca.crt"), n.pki("etcd/healthcheck-client.crt"), n.pki("etcd/healthcheck-client.key"))
	testaid.Must(n.t, err)
	return client
}

// join makes the node a member of a cluster in the same way as kubeadm, and returns its
// id. start starts its static pod.
func (n *controlPlane) join(client *etcdutil.Client, start func(corev1.Pod)) uint64 {
	n.t.Helper()
	peer := etcdutil.GetPeerURL(n.endpoint())
	members, err := client.AddMemberAsLearner(n.name, peer)
	testaid.Must(n.t, err)
	start(etcdphase.GetEtcdPodSpec(&n.config().ClusterConfiguration, n.endpoint(), n.name, members))
	testaid.Must(n.t, client.Sync())
	id, err := client.GetMemberID(peer)
	testaid.Must(n.t, err)
	testaid.Must(n.t, client.MemberPromote(id))
	return id
}

// startAPI starts the node's kube-apiserver, and waits until it is ready.
func (n *controlPlane) startAPI() *cluster {
	n.t.Helper()
	api := n.run(n.manifest("kube-apiserver", "control-plane", "apiserver"), harness.Tool(n.t, "kube-apiserver"))
	n.kubeadm("init", "phase", "kubeconfig", "super-admin", "--kubeconfig-dir="+n.dir)
	c := &cluster{t: n.t, api: api, dir: n.dir, kubeconfig: filepath.Join(n.dir, "super-admin.conf")}
	err := api.WaitReady(patience, func(context.Context) error {
		_, err := c.tryKubectl("", "get", "--raw=/readyz")
		return err
	})
	if err != nil {
		n.t.Fatalf("kube-apiserver: %v\n%s", err, api.LogTail(20))
	}
	return c
}

// probe waits until the probes of a pod succeed.
func (n *controlPlane) probe(p *harness.Process, pod corev1.Pod) {
	n.t.Helper()
	container := pod.Spec.Containers[0]
	for _, probe := range []*corev1.Probe{container.StartupProbe, container.ReadinessProbe, container.LivenessProbe} {
		get := probe.HTTPGet
		port := get.Port.IntVal
		if port == 0 { // newer releases name it
			port = container.Ports[0].ContainerPort
		}
		url := fmt.Sprintf("http://%s:%d%s", n.here(get.Host), port, get.Path)
		err := p.WaitReady(patience, func(ctx context.Context) error {
			req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
			if err != nil {
				return err
			}
			resp, err := http.DefaultClient.Do(req)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if resp.StatusCode != http.StatusOK {
				return fmt.Errorf("%s: %s", url, resp.Status)
			}
			return nil
		})
		if err != nil {
			n.t.Fatalf("%v\n%s", err, p.LogTail(20))
		}
	}
}

// inOwnNetwork reports whether this process has its own network, in which kubeadm's ports
// are free. If not, it runs the test again in such a network.
func inOwnNetwork(t *testing.T) bool {
	t.Helper()
	const inside = "KEELSON_OWN_NETWORK"
	if os.Getenv(inside) != "" {
		for _, args := range []string{"link set lo up", "addr add 192.0.2.1/32 dev lo", "addr add 192.0.2.2/32 dev lo", "addr add 192.0.2.3/32 dev lo"} {
			if out, err := exec.Command("ip", strings.Fields(args)...).CombinedOutput(); err != nil {
				t.Fatalf("ip %s: %v\n%s", args, err, out)
			}
		}
		return true
	}
	for _, name := range []string{"kubeadm", "kube-apiserver", "kubectl", "etcd", "etcdctl", "etcdutl"} {
		harness.Tool(t, name) // modules cannot be downloaded inside
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), inside+"=1", "KEELSON_BINARY="+harness.KeelsonBinary(t))
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	if os.Getuid() != 0 {
		cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}}
	}
	out, err := cmd.CombinedOutput()
	if errors.Is(err, fs.ErrPermission) {
		t.Skip("there is no network of its own for the ports that kubeadm names: the right to one (CAP_SYS_ADMIN) is missing")
	}
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	t.Logf("%s", out)
	return false
}
