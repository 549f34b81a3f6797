package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/keelson-io/keelson/bench/internal/systems"
	"github.com/keelson-io/keelson/test/harness"
)

// patience limits the start of Kubernetes, and each round.
const patience = 3 * time.Minute

// apiServer is a running kube-apiserver.
type apiServer struct {
	release   harness.KubeRelease
	programs  string // their directory; if empty, they are built
	dir       string
	url       string
	token     string
	namespace string // for the objects of the current round
	client    *http.Client
	renewed   atomic.Int64 // a resource version that a lease renewal has returned
}

// object has the fields of Kubernetes objects and lists that the measurements read.
type object struct {
	Metadata struct {
		Name            string
		ResourceVersion int64 `json:",string"`
		Annotations     map[string]string
	}
	Items []object
}

// startAPIServer starts a system in a new directory below root, and kube-apiserver on it.
// The caller must call stop even after an error.
func startAPIServer(ctx context.Context, system systems.System, release harness.KubeRelease, root string, controllers bool) (a *apiServer, stop func(), err error) {
	var server *systems.Server
	var running sync.WaitGroup
	dir, dirErr := os.MkdirTemp(root, "kube")
	ctx, cancel := context.WithCancel(ctx)
	stop = func() {
		cancel()
		if running.Wait(); server != nil {
			server.Kill()
		}
		_ = os.RemoveAll(dir)
	}
	if err = cmp.Or(dirErr, os.Chmod(dir, 0o711)); err != nil { // a database may run as another user
		return nil, stop, err
	}
	program, err := system.Build(dir)
	if err != nil {
		return nil, stop, err
	}
	if server, err = system.Start(ctx, program, dir, false); err != nil {
		return nil, stop, err
	}
	a = &apiServer{release: release, dir: filepath.Join(dir, "kubernetes"), token: rand.Text()}
	args, err := a.configure(server)
	if err != nil {
		return nil, stop, err
	}
	serve := func(program string, args ...string) {
		running.Go(func() {
			defer cancel() // stops kube-apiserver, so that the measurement fails
			if err := unlessDone(ctx, a.run(ctx, "", program, args...)); err != nil {
				progress(system.Name + ": " + err.Error())
			}
		})
	}
	serve("kube-apiserver", args...)
	starting, started := context.WithTimeout(ctx, patience)
	defer started()
	if err := a.connect(starting); err != nil || !controllers {
		return a, stop, err
	}
	// At the default of 20 requests a second, the rate limit would be all that is measured.
	serve("kube-controller-manager", "--kubeconfig="+a.path("kubeconfig"), "--secure-port=0", "--leader-elect=false",
		"--controllers=serviceaccount,deployment,replicaset", "--kube-api-qps=1000", "--kube-api-burst=1000")
	return a, stop, a.awaitNamespace(starting, "default")
}

// underLoad creates a namespace, and calls measure while leases are renewed.
func (a *apiServer) underLoad(ctx context.Context, namespace string, measure func(context.Context) error) error {
	a.namespace = namespace
	group, ctx := errgroup.WithContext(ctx)
	ctx, done := context.WithTimeout(ctx, patience)
	defer done()
	group.Go(func() error {
		if err := a.create(ctx, "/api/v1/namespaces", a.namespace); err != nil {
			return err
		}
		if err := a.renewLeases(ctx, group); err != nil {
			return err
		}
		if err := measure(ctx); err != nil {
			return err
		}
		done()
		return nil
	})
	return group.Wait()
}

func (a *apiServer) path(name string) string { return filepath.Join(a.dir, name) }

// configure writes the files of kube-apiserver and its clients, and returns its flags.
func (a *apiServer) configure(server *systems.Server) ([]string, error) {
	var endpoints []string
	for range server.Processes() {
		c, err := server.Client()
		if err != nil {
			return nil, err
		}
		endpoints = append(endpoints, c.Endpoints()...)
		_ = c.Close()
	}
	slices.Sort(endpoints)
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	defer func() { _ = free.Close() }()
	a.url = "https://" + free.Addr().String()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return nil, err
	}
	kubeconfig := fmt.Appendf(nil, `apiVersion: v1
kind: Config
clusters: [{name: c, cluster: {server: %q, certificate-authority: apiserver.crt}}]
users: [{name: u, user: {token: %q}}]
contexts: [{name: x, context: {cluster: c, user: u}}]
current-context: x
`, a.url, a.token)
	err = errors.Join(
		os.Mkdir(a.dir, 0o700),
		os.WriteFile(a.path("kubeconfig"), kubeconfig, 0o600),
		os.WriteFile(a.path("tokens"), []byte(a.token+",admin,admin,system:masters\n"), 0o600),
		os.WriteFile(a.path("accounts.key"), pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}), 0o600),
	)
	args := []string{
		"--etcd-servers=" + strings.Join(slices.Compact(endpoints), ","),
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
		fmt.Sprint("--secure-port=", free.Addr().(*net.TCPAddr).Port), "--cert-dir=" + a.dir,
		"--token-auth-file=" + a.path("tokens"), "--authorization-mode=RBAC", "--service-cluster-ip-range=10.96.0.0/24",
		"--service-account-issuer=https://kubernetes.default.svc",
		"--service-account-key-file=" + a.path("accounts.key"), "--service-account-signing-key-file=" + a.path("accounts.key"),
	}
	return args, err
}

// find returns the path of a program of the release.
func (a *apiServer) find(program string) (string, error) {
	if a.programs != "" {
		return filepath.Abs(filepath.Join(a.programs, program))
	}
	return a.release.Build(program)
}

// run runs a program of the release with the given input.
func (a *apiServer) run(ctx context.Context, input, program string, args ...string) error {
	path, err := a.find(program)
	if err != nil {
		return err
	}
	_, err = a.output(ctx, input, path, args...)
	return err
}

// output runs the program at path as a client of a, and returns what it has printed.
func (a *apiServer) output(ctx context.Context, input, path string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Env = append(os.Environ(), "HOME="+a.dir, "KUBECONFIG="+a.path("kubeconfig"))
	cmd.Stdin = strings.NewReader(input)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", filepath.Base(path), err, out[max(0, len(out)-2000):])
	}
	return string(out), nil
}

// unlessDone returns the error of background work, unless the end of ctx has caused it.
func unlessDone(ctx context.Context, err error) error {
	select {
	case <-ctx.Done():
		return nil
	default:
		return err
	}
}

// retry calls try until it succeeds.
func retry(ctx context.Context, try func() error) error {
	for {
		err := try()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// connect waits until kube-apiserver has made its certificate and is ready.
func (a *apiServer) connect(ctx context.Context) error {
	return retry(ctx, func() error {
		certificate, err := os.ReadFile(a.path("apiserver.crt"))
		if err != nil {
			return err
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(certificate)
		a.client = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}}
		body, err := a.open(ctx, http.MethodGet, "/readyz", "")
		if err != nil {
			a.client.CloseIdleConnections()
			return err
		}
		return body.Close()
	})
}

// open sends a request, and returns the body of a successful response.
func (a *apiServer) open(ctx context.Context, method, path, body string) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, method, a.url+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+a.token)
	req.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := a.client.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= http.StatusMultipleChoices {
		defer resp.Body.Close()
		message, _ := io.ReadAll(resp.Body) // the status says enough
		return nil, fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, bytes.TrimSpace(message))
	}
	return resp.Body, nil
}

// call sends a request, and decodes the response.
func (a *apiServer) call(ctx context.Context, method, path, body string) (o object, err error) {
	response, err := a.open(ctx, method, path, body)
	if err != nil {
		return o, err
	}
	defer response.Close()
	data, err := io.ReadAll(response)
	if err == nil {
		err = json.Unmarshal(data, &o)
	}
	return o, err
}

// create creates an object that has only a name.
func (a *apiServer) create(ctx context.Context, collection, name string) error {
	_, err := a.call(ctx, http.MethodPost, collection, fmt.Sprintf(`{"metadata": {"name": %q}}`, name))
	return err
}

// renewLeases starts 100 writes a second, as the nodes of a cluster of 1,000 make them.
func (a *apiServer) renewLeases(ctx context.Context, group *errgroup.Group) error {
	leases := leasesIn(a.namespace)
	due := time.Tick(10 * time.Millisecond)
	for i := range 10 { // so that a slow write does not delay the next ones
		name := fmt.Sprint("node-", i)
		if err := a.create(ctx, leases, name); err != nil {
			return err
		}
		group.Go(func() error {
			for n := 0; ; n++ {
				<-due
				lease, err := a.call(ctx, http.MethodPatch, leases+"/"+name, fmt.Sprintf(`{"spec": {"holderIdentity": "%d"}}`, n))
				if err != nil {
					return unlessDone(ctx, err)
				}
				a.renewed.Store(lease.Metadata.ResourceVersion)
			}
		})
	}
	return nil
}
