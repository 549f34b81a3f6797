// Package helm tests the chart in packaging/helm, as docs/kubernetes/helm.md uses it. Helm,
// kube-apiserver and the controllers are real; the kubelet is not. It needs root.
package helm

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestMain runs the tests again in their own namespaces, so that their ports and processes are
// private and end with them. Programs are built before, while there is a network.
func TestMain(m *testing.M) {
	const inside = "KEELSON_TEST_IN_NAMESPACES"
	if os.Getenv(inside) != "" || !tier.Runs("helm") {
		harness.Main(m)
	}
	if os.Geteuid() != 0 || os.Getenv("KEELSON_BINARY") == "" || os.Getenv("KEELSON_HELM") == "" || os.Getenv("KEELSON_MINIO") == "" {
		log.Fatal("run make test-helm, as root")
	}
	for _, name := range []string{"etcdctl", "kube-apiserver", "kube-controller-manager", "kubectl"} {
		if _, err := harness.BuildTool(name); err != nil {
			log.Fatal(err)
		}
	}
	const network = "ip link set lo up; ip link add pods address 02:00:00:00:01:01 type bridge; ip addr add " + hostAddress + `/24 dev pods; ip link set pods up; "$@"; exit`
	cmd := exec.Command("unshare", append([]string{"--net", "--pid", "--kill-child", "--mount-proc", "sh", "-ec", network, "sh"}, os.Args...)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), inside+"=1"), os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		log.Fatal(err)
	}
}

// cluster is a control plane, and a directory in which commands find it.
type cluster struct {
	t               *testing.T
	dir, url        string
	http            *http.Client
	etcdctl, chroot string
}

const (
	image     = "registry.example.com/keelson/etcd:3.7.5_keelson-v0.1.0"
	nextImage = image + "-next"
)

func startCluster(t *testing.T) *kubelet {
	dir, address := harness.TempDir(t), harness.FreeAddress(t)
	root, err := harness.Root()
	testaid.Must(t, err)
	chroot, err := exec.LookPath("chroot")
	testaid.Must(t, err)
	pki := harness.NewPKI(t, harness.TempDir(t))
	c := &cluster{t: t, dir: dir, url: "https://" + address, etcdctl: harness.Tool(t, "etcdctl"), chroot: chroot}
	c.http = &http.Client{Transport: &http.Transport{TLSClientConfig: tlsConfig(t, read(t, pki.CA), read(t, pki.ClientCert), read(t, pki.ClientKey))}}
	testaid.Must(t, os.Mkdir(dir+"/bin", 0o755))
	for name, target := range map[string]string{"packaging": root + "/packaging", "bin/helm": os.Getenv("KEELSON_HELM"), "bin/kubectl": harness.Tool(t, "kubectl")} {
		testaid.Must(t, os.Symlink(target, filepath.Join(dir, name)))
	}
	c.write("resolv.conf", "nameserver 127.0.0.1\n") // refuses at once
	c.write("kubeconfig", fmt.Sprintf(`{"apiVersion": "v1", "kind": "Config", "current-context": "x",
		"clusters": [{"name": "c", "cluster": {"server": %q, "certificate-authority": %q}}],
		"users": [{"name": "u", "user": {"client-certificate": %q, "client-key": %q}}],
		"contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}]}`, c.url, pki.CA, pki.ClientCert, pki.ClientKey))
	testaid.Must(t, os.Chmod(dir+"/kubeconfig", 0o600))
	api := harness.StartProcess(t, dir, "kube-apiserver", harness.Tool(t, "kube-apiserver"),
		"--etcd-servers="+harness.StartServer(t, harness.Keelson).Endpoint, "--bind-address=127.0.0.1", "--advertise-address="+hostAddress,
		"--secure-port="+strings.TrimPrefix(address, "127.0.0.1:"), "--tls-cert-file="+pki.ServerCert, "--tls-private-key-file="+pki.ServerKey,
		"--client-ca-file="+pki.CA, "--service-account-issuer=https://kubernetes.default.svc", "--service-account-key-file="+pki.ServerKey,
		"--service-account-signing-key-file="+pki.ServerKey, "--service-cluster-ip-range=10.96.0.0/24", "--authorization-mode=RBAC")
	testaid.Must(t, api.WaitReady(10*time.Minute, func(context.Context) error { return c.call("GET", "services/kubernetes", nil, nil) }))
	harness.StartProcess(t, dir, "controllers", harness.Tool(t, "kube-controller-manager"), "--kubeconfig=kubeconfig", "--secure-port=0",
		"--leader-elect=false", "--controllers=statefulset,deployment,replicaset,disruption,serviceaccount,garbagecollector,pvc-protection")
	c.run("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted")
	harness.Eventually(t, "the controllers run", func() bool { return c.call("GET", "serviceaccounts/default", nil, nil) == nil })

	program := harness.KeelsonBinary(t)
	k := &kubelet{cluster: c, pods: map[string]*pod{}, images: map[string]string{image: program, nextImage: program}}
	var running sync.WaitGroup
	running.Go(func() { k.sync(t.Context()) })
	t.Cleanup(func() {
		running.Wait()
		for _, p := range k.pods {
			if text, err := os.ReadFile(p.dir + ".log"); t.Failed() && err == nil {
				t.Logf("the end of the log of %s at %s:\n%s", p.Metadata.Name, p.ip, text[max(len(text)-2500, 0):])
			}
		}
	})
	return k
}

func read(t *testing.T, file string) []byte {
	content, err := os.ReadFile(file)
	testaid.Must(t, err)
	return content
}

func (c *cluster) write(name, content string) {
	testaid.Must(c.t, os.WriteFile(filepath.Join(c.dir, name), []byte(content), 0o644))
}

func tlsConfig(t *testing.T, ca, cert, key []byte) *tls.Config {
	pair, err := tls.X509KeyPair(cert, key)
	testaid.Must(t, err)
	config := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	return config
}

var errNotFound = errors.New("not found")

// call sends a request for a core object in the namespace default.
func (c *cluster) call(method, path string, request, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	r, err := http.NewRequest(method, c.url+"/api/v1/namespaces/default/"+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	if r.Header.Set("Content-Type", "application/json"); method == http.MethodPatch {
		r.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := c.http.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	switch body, err = io.ReadAll(resp.Body); {
	case resp.StatusCode == http.StatusNotFound:
		return errNotFound
	case resp.StatusCode >= http.StatusMultipleChoices:
		return errors.New(string(body))
	case err != nil || response == nil:
		return err
	}
	return json.Unmarshal(body, response)
}

func (c *cluster) secret(name string) (map[string][]byte, error) {
	var secret struct{ Data map[string][]byte }
	err := c.call("GET", "secrets/"+name, nil, &secret)
	return secret.Data, err
}

// try runs a shell command, and returns all its output.
func (c *cluster) try(command string) (string, error) {
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", strings.ReplaceAll(command, " --wait", " --wait --timeout=10m"))
	cmd.Dir = c.dir
	cmd.Env = []string{"HOME=" + c.dir, "KUBECONFIG=" + c.dir + "/kubeconfig", "PATH=" + c.dir + "/bin:" + os.Getenv("PATH"), "IMAGE=" + image}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (c *cluster) run(command string) string {
	c.t.Helper()
	c.t.Log(time.Now().Format(time.TimeOnly), command)
	out, err := c.try(command)
	if err != nil {
		c.t.Fatalf("%s: %v\n%s", command, err, out)
	}
	return out
}

func (c *cluster) refused(command, said string) {
	c.t.Helper()
	if out, err := c.try(command); err == nil || !strings.Contains(out, said) {
		c.t.Errorf("%s: %v, want an error with %q:\n%.1000s", command, err, said, out)
	}
}

// load writes through a Service with the chart's client certificate.
type load struct {
	t      *testing.T
	client *clientv3.Client

	mu           sync.Mutex
	acknowledged []string // mu
}

// startLoad writes until the test ends.
func (k *kubelet) startLoad(service string) *load {
	files, err := k.secret(service + "-client")
	testaid.Must(k.t, err)
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"https://" + service + ":2379"}, TLS: tlsConfig(k.t, files["ca.crt"], files["tls.crt"], files["tls.key"]), Logger: zap.NewNop(),
		DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 10 * time.Second,
		DialOptions: []grpc.DialOption{grpc.WithNoProxy(), grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-tick {
				if ip := k.endpoint(service); ip != "" {
					return new(net.Dialer).DialContext(ctx, "tcp", ip+":2379")
				}
			}
			return nil, ctx.Err()
		})},
	})
	testaid.Must(k.t, err)
	l, ctx := &load{t: k.t, client: client}, k.t.Context()
	var writing sync.WaitGroup
	writing.Go(func() {
		for n, tick := 0, time.Tick(100*time.Millisecond); ctx.Err() == nil; <-tick {
			n++
			key := fmt.Sprint("/load/", n)
			if _, err := client.Put(ctx, key, "1"); err == nil {
				l.mu.Lock()
				l.acknowledged = append(l.acknowledged, key)
				l.mu.Unlock()
			}
		}
	})
	k.t.Cleanup(func() { writing.Wait(); _ = client.Close() })
	return l
}

func (l *load) written() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.acknowledged
}

// verify waits for a further write, and checks that no acknowledged one is lost.
func (l *load) verify() {
	l.t.Helper()
	before := len(l.written())
	harness.Eventually(l.t, "a write succeeds", func() bool { return len(l.written()) > before })
	written, stored := l.written(), map[string]bool{}
	harness.Eventually(l.t, "a read succeeds", func() bool {
		resp, err := l.client.Get(l.t.Context(), "/load/", clientv3.WithPrefix())
		for i := 0; err == nil && i < len(resp.Kvs); i++ {
			stored[string(resp.Kvs[i].Key)] = true
		}
		return err == nil
	})
	for _, key := range written {
		if !stored[key] {
			l.t.Fatalf("%s is lost, one of %d writes", key, len(written))
		}
	}
}
