package packages

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"
	"sigs.k8s.io/kind/pkg/apis/config/v1alpha4"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// TestKubernetesPage turns an empty Debian into a control plane as
// docs/kubernetes/systemd.md describes. Its log has the time that this takes without the
// downloads.
func TestKubernetesPage(t *testing.T) {
	tier.Scheduled(t, "packages")
	const section = "kube-apiserver with systemd"
	page := docspage.Open(t, "docs/kubernetes/systemd.md")
	d := boot(t)
	d.installFiles(t)
	d.connect(t)
	step := func(prefix string) string {
		t.Helper()
		return page.Take(t, section, prefix)
	}

	began := time.Now()
	d.shell(t, step("systemctl enable --now keelson"))
	page.Leave(t, "the Debian reaches no other machine", section, "curl")
	d.copyKubernetes(t)
	d.shell(t, step("chmod"))
	d.shell(t, step("kubeadm init phase certs"))
	d.shell(t, step("kubeadm init phase kubeconfig"))
	d.write(t, "/etc/systemd/system/kube-apiserver.service", page.File(t, section))
	d.shell(t, step("systemctl enable --now kube-apiserver"))
	ask := strings.Join([]string{step("export KUBECONFIG="), step("kubectl wait"), step("kubectl get namespaces")}, "\n")
	got := d.output("sh", "-lc", ask)
	t.Logf("from nothing to kubectl get namespaces: %v\n%s", time.Since(began).Round(100*time.Millisecond), got)
	if !strings.Contains(got, "\ndefault ") {
		t.Errorf("kubectl get namespaces: %s\n%s", got, d.output("journalctl", "--no-pager", "--lines=40"))
	}
	if stored := d.output("sh", "-lc", step("keelson ls")); !strings.Contains(stored, "namespace/kube-system ") {
		t.Errorf("keelson ls: %s", stored)
	}
}

// TestKubeadmPage runs kubeadm in a Debian with the files of docs/kubernetes/kubeadm.md.
// kubeadm's checks must find keelson, and kube-apiserver must run with the flags of the
// resulting manifest, both through the socket and through an address with certificates.
func TestKubeadmPage(t *testing.T) {
	tier.Scheduled(t, "packages")
	const service, others = "As a service of the machine", "On other machines"
	const renew, reset = "Renew the certificates", "What `kubeadm reset` leaves behind"
	page := docspage.Open(t, "docs/kubernetes/kubeadm.md", service, others, renew, reset)
	d := boot(t)
	d.installFiles(t)
	d.connect(t)
	d.copyKubernetes(t)

	const config = "/etc/kubernetes/kubeadm.yaml"
	testaid.Must(t, os.Mkdir(d.root+"/etc/kubernetes", 0o755))
	d.write(t, config, page.File(t, service))
	d.shell(t, page.Take(t, service, "systemctl enable --now keelson"))
	validate, initialize := page.Take(t, service, "kubeadm config validate"), page.Take(t, service, "kubeadm init")
	if d.output("sh", "-lc", "kubeadm version -o short") < "v1.35" { // the page says to omit the line and the check
		d.shell(t, "sed -i /httpEndpoints/d "+config)
	} else {
		d.preflight(t, initialize)
	}
	d.shell(t, validate)
	d.controlPlane(t, initialize)

	for _, prefix := range []string{"kubeadm init phase certs etcd-ca", "kubeadm init phase certs etcd-server", "kubeadm init phase certs apiserver-etcd-client", "chown"} {
		d.shell(t, page.Take(t, others, prefix))
	}
	settings := d.read(t, "/etc/keelson/keelson.yaml")
	d.write(t, "/etc/keelson/keelson.yaml", strings.Replace(settings, "\nlisten-client-urls:", "\n#listen-client-urls:", 1)+page.File(t, others))
	d.shell(t, page.Take(t, others, "systemctl restart keelson"))
	d.shell(t, "cp -r /etc/keelson/pki /root; "+page.Take(t, renew, "for name"))
	d.shell(t, "for f in etcd/server.crt apiserver-etcd-client.crt; do ! cmp /root/pki/$f /etc/keelson/pki/$f || exit 1; done; keelson status")
	d.shell(t, "mkdir /etc/kubernetes/pki/etcd; cp /etc/keelson/pki/etcd/ca.crt /etc/kubernetes/pki/etcd/; cp /etc/keelson/pki/apiserver-etcd-client.* /etc/kubernetes/pki/")
	d.write(t, config, page.File(t, others))
	d.shell(t, validate)
	d.preflight(t, initialize)
	d.controlPlane(t, initialize)

	stored := func() bool { return strings.Contains(d.output("keelson", "ls", "-A"), "namespace/kube-system ") }
	d.shell(t, "kubeadm reset --force")
	if !stored() {
		t.Error("kubeadm reset has removed keelson's data")
	}
	for _, prefix := range []string{"systemctl stop keelson", "keelson reset", "systemctl start keelson"} {
		d.shell(t, page.Take(t, reset, prefix))
	}
	if stored() {
		t.Error("keelson still serves the old cluster")
	}
	d.shell(t, "keelson get namespace/kube-system --from=$(echo /var/lib/keelson/before-restore-*)")
	d.shell(t, page.Take(t, reset, "systemctl disable")+" && ! ss -ltn | grep :2381")
}

// TestKindPage reads the files of docs/kubernetes/kind.md as kind does, and runs kubeadm
// with its part.
func TestKindPage(t *testing.T) {
	tier.Scheduled(t, "packages")
	const image, program = "kind", "Without a registry"
	page := docspage.Open(t, "docs/kubernetes/kind.md")
	page.Leave(t, "there is no Docker", image, "kind create cluster")
	d := boot(t)
	d.connect(t)
	d.copyKubernetes(t)
	config := func(section string) v1alpha4.Cluster {
		t.Helper()
		var cluster v1alpha4.Cluster
		file := yaml.NewDecoder(strings.NewReader(page.File(t, section)))
		file.KnownFields(true)
		testaid.Must(t, file.Decode(&cluster))
		d.write(t, "/root/kubeadm.yaml", "apiVersion: kubeadm.k8s.io/v1beta4\n"+cluster.KubeadmConfigPatches[0])
		d.shell(t, "kubeadm config validate --config=/root/kubeadm.yaml")
		return cluster
	}

	config(image)
	if images := d.output("sh", "-lc", "kubeadm config images list --config=/root/kubeadm.yaml"); !strings.Contains(images, "registry.example.com/keelson/etcd:3.7.5_keelson-v0.1.0") {
		t.Errorf("kubeadm's images: %s", images)
	}
	mounts := config(program).Nodes[0].ExtraMounts
	testaid.Must(t, os.Mkdir(d.root+mounts[1].ContainerPath, 0o755))
	d.write(t, mounts[1].ContainerPath+"/etcd.yaml", page.File(t, program))
	d.shell(t, "kubeadm init phase etcd local --config=/root/kubeadm.yaml")
	if pod := d.read(t, "/etc/kubernetes/manifests/etcd.yaml"); !strings.Contains(pod, "mountPath: /usr/local/bin/etcd\n") || !strings.Contains(pod, "path: "+mounts[0].ContainerPath+"\n") {
		t.Errorf("kubeadm's pod:\n%s", pod)
	}
}

// TestMinikubePage runs the pod of docs/kubernetes/minikube.md. It runs kube-apiserver
// with the flags that kubeadm derives from minikube's configuration and the page's
// --extra-config.
func TestMinikubePage(t *testing.T) {
	tier.Scheduled(t, "packages")
	const section = "minikube"
	page := docspage.Open(t, "docs/kubernetes/minikube.md")
	d := boot(t)
	d.installFiles(t)
	d.connect(t)
	d.copyKubernetes(t)
	manifest := page.File(t, section)
	var pod struct {
		Spec struct {
			Containers []struct{ Args []string }
		}
	}
	testaid.Must(t, yaml.Unmarshal([]byte(manifest), &pod))
	_, extra, _ := strings.Cut(page.Take(t, section, "minikube start"), "--extra-config=apiserver.")
	name, value, _ := strings.Cut(extra, "=")
	// From minikube's pkg/minikube/bootstrapper/bsutil/ktmpl/v1beta4.go.
	d.write(t, "/root/kubeadm.yaml", `apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
apiServer: {extraArgs: [{name: `+name+`, value: "`+value+`"}]}
certificatesDir: /var/lib/minikube/certs
etcd: {local: {dataDir: /var/lib/minikube/etcd}}
`)
	const initialize = "kubeadm init --config=/root/kubeadm.yaml"
	d.shell(t, strings.Replace(initialize, "init", "init phase certs all", 1))
	d.shell(t, "systemd-run --unit=pod --service-type=notify keelson "+strings.Join(pod.Spec.Containers[0].Args, " "))
	d.controlPlane(t, initialize, func() {
		d.write(t, "/root/pod.yaml", manifest)
		d.shell(t, "kubectl create serviceaccount default --namespace=kube-system")
		d.shell(t, "kubectl wait --for=create priorityclass/system-node-critical")
		d.shell(t, "kubectl create --dry-run=server --validate=strict --filename=/root/pod.yaml")
	})
}

// preflight runs kubeadm's check of the datastore. Its other checks would complain about
// missing containers.
func (d *debian) preflight(t *testing.T, initialize string) {
	t.Helper()
	checks := d.output("sh", "-lc", strings.Replace(initialize, "init", "init phase preflight", 1)+" --dry-run --ignore-preflight-errors=all")
	if strings.Contains(strings.ToLower(checks), "etcd") || !strings.Contains(checks, "[preflight]") {
		t.Errorf("kubeadm's checks: %s", checks)
	}
}

// controlPlane does what kubeadm init does, except for the parts that need containers: it
// creates certificates and manifests, starts kube-apiserver with its manifest, and sends
// it a request. Then it calls more, and stops kube-apiserver.
func (d *debian) controlPlane(t *testing.T, initialize string, more ...func()) {
	t.Helper()
	for _, name := range []string{"certs all", "kubeconfig super-admin", "control-plane apiserver"} {
		d.shell(t, strings.Replace(initialize, "init", "init phase "+name, 1))
	}
	d.shell(t, "systemd-run --unit=api --collect --service-type=notify $(sed -n 's/^    - \\(kube-apiserver\\|--.*\\)$/\\1/p' /etc/kubernetes/manifests/kube-apiserver.yaml)")
	d.shell(t, "kubectl wait --for=create namespace/default")
	for _, do := range more {
		do()
	}
	d.shell(t, "systemctl stop api")
}

// copyKubernetes copies Kubernetes' programs into the Debian.
func (d *debian) copyKubernetes(t *testing.T) {
	t.Helper()
	for _, name := range []string{"kube-apiserver", "kubeadm", "kubectl"} {
		d.copy(t, harness.Tool(t, name), "/usr/local/bin/"+name)
	}
}

// shell runs a command in a login shell of root.
func (d *debian) shell(t *testing.T, command string) {
	t.Helper()
	d.run(t, "sh", "-lc", "export KUBECONFIG=/etc/kubernetes/super-admin.conf; "+command)
}

// installFiles copies the files that the package installs from the checkout.
func (d *debian) installFiles(t *testing.T) {
	t.Helper()
	root, err := harness.Root()
	testaid.Must(t, err)
	d.copy(t, harness.KeelsonBinary(t), "/usr/bin/keelson")
	testaid.Must(t, os.Mkdir(d.root+"/etc/keelson", 0o755))
	d.copy(t, filepath.Join(root, "packaging/keelson.yaml"), "/etc/keelson/keelson.yaml")
	for _, unit := range []string{"keelson.service", "keelson-ready@.target"} {
		d.copy(t, filepath.Join(root, "packaging/systemd", unit), "/usr/lib/systemd/system/"+unit)
	}
	for _, script := range []string{"preinstall.sh", "postinstall.sh"} {
		d.copy(t, filepath.Join(root, "packaging/scripts", script), "/root/"+script)
		d.run(t, "sh", "/root/"+script)
	}
}

// connect gives the Debian an address and a route, from which kubeadm finds the machine's
// own address. Nothing answers at the other end.
func (d *debian) connect(t *testing.T) {
	t.Helper()
	for _, args := range []string{
		"link add eth0 type veth peer name none", "addr add 10.0.0.5/24 dev eth0",
		"link set eth0 up", "link set none up", "route add default via 10.0.0.1",
	} {
		d.run(t, append([]string{"ip"}, strings.Fields(args)...)...)
	}
	d.write(t, "/etc/resolv.conf", "nameserver 127.0.0.1\n") // refuses at once
}

func (d *debian) write(t *testing.T, file, text string) {
	t.Helper()
	testaid.Must(t, os.WriteFile(d.root+file, []byte(text), 0o644))
}
