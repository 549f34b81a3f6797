package apiserver

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/proxy"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestTenants runs two kube-apiservers on one keelson, set up as in docs/tenants.md. One tenant
// is restored, and then moves in from a server with a much higher revision. Neither
// kube-apiserver restarts, and the other tenant's watch stays open.
func TestTenants(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	dir := harness.TempDir(t)
	pki := harness.NewPKI(t, dir, "root", "a", "ab")
	files := func(prefix, user string) []string {
		return []string{prefix + filepath.Join(dir, user+".crt"), strings.Replace(prefix, "cert", "key", 1) + filepath.Join(dir, user+".key")}
	}
	run := func(program, address string, args ...string) {
		t.Helper()
		args = append(append(args, "--endpoints=https://"+address, "--cacert="+pki.CA, "--dial-timeout=3m"), files("--cert=", "root")...)
		if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", args, err, out)
		}
	}
	keelson, etcdctl := harness.KeelsonBinary(t), harness.Tool(t, "etcdctl")
	first, second := harness.FreeAddress(t), harness.FreeAddress(t)
	for _, address := range []string{first, second} {
		harness.StartServer(t, harness.Keelson,
			"--listen-client-urls=unix://client.sock,https://"+address, "--advertise-client-urls=https://"+address,
			"--cert-file="+pki.ServerCert, "--key-file="+pki.ServerKey, "--client-cert-auth", "--trusted-ca-file="+pki.CA)
		for _, command := range []string{"user add root --no-password", "user grant-role root root", "auth enable"} {
			run(etcdctl, address, strings.Fields(command+" --command-timeout=3m")...)
		}
	}
	run(etcdctl, first, "put", "keelson:raise-revision/test", "5000000", "--command-timeout=3m")
	start := func(name, address, through string) configMapAPI {
		run(keelson, address, "tenant", "create", name, "--quota-bytes=1GiB")
		flags := append(files("--etcd-certfile=", name), "--etcd-prefix=/"+name, "--etcd-compaction-interval=0", "--etcd-cafile="+pki.CA)
		return newConfigMapAPI(t, startOn(t, &harness.Server{Endpoint: "https://" + through}, flags...))
	}
	var target atomic.Value
	target.Store(first)
	front := proxy.ForTest(t, harness.FreeAddress(t), func(c proxy.Conn) { c.Forward(target.Load().(string), proxy.Copy, proxy.Copy) })
	a, neighbor := start("a", first, front.Address()), start("ab", second, second)
	undisturbed := neighbor.watch(neighbor.awaitCache(nil, 0))

	testaid.Must(t, a.write("POST", "changed", "saved"))
	testaid.Must(t, a.write("POST", "deleted", "saved"))
	backup := filepath.Join(dir, "a.db")
	run(keelson, first, "tenant", "backup", "a", backup)
	testaid.Must(t, a.write("PUT", "changed", "later"))
	testaid.Must(t, a.write("DELETE", "deleted", ""))
	testaid.Must(t, a.write("POST", "added", "later"))
	seen := a.awaitCache(map[string]string{"changed": "later", "added": "later"}, 0)
	next, changes := a.watch(seen), map[string]string{}
	run(keelson, first, "tenant", "restore", "a", backup, "--force")
	for range 3 {
		kind, object := next()
		if object.Metadata.ResourceVersion <= seen {
			t.Fatalf("after revision %d: %s %v", seen, kind, object)
		}
		seen, changes[object.Metadata.Name] = object.Metadata.ResourceVersion, kind
	}
	if got := fmt.Sprint(changes); got != "map[added:DELETED changed:MODIFIED deleted:ADDED]" {
		t.Errorf("the restore looks like %s", got)
	}
	want := map[string]string{"changed": "saved", "deleted": "saved"}
	a.awaitCache(want, seen)

	var written atomic.Int64
	stopped := make(chan error, 1)
	go func() {
		for {
			if err := a.write("POST", fmt.Sprint("w", written.Load()), "saved"); err != nil {
				stopped <- err
				return
			}
			written.Add(1)
		}
	}()
	harness.Eventually(t, "the tenant writes", func() bool { return written.Load() > 3 })
	run(keelson, first, "tenant", "move", "a", "--to=https://"+second)
	t.Logf("the writer stops with %v", <-stopped)
	for i := range written.Load() {
		want[fmt.Sprint("w", i)] = "saved"
	}
	target.Store(second)
	front.Disconnect()
	harness.Eventually(t, "the tenant writes to the second server", func() bool { return a.write("PUT", "changed", "moved") == nil })
	want["changed"] = "moved"
	a.awaitCache(want, seen+written.Load())

	run(keelson, second, "tenant", "delete", "a", "--force")
	testaid.Must(t, neighbor.write("POST", "neighbor", "1"))
	if kind, object := undisturbed(); kind != "ADDED" || object.Metadata.Name != "neighbor" {
		t.Errorf("the neighbor's watch gets %s %v", kind, object)
	}
	neighbor.awaitCache(map[string]string{"neighbor": "1"}, 0)
}

// configMapAPI reaches the ConfigMaps of the namespace default without client-go, whose retries
// would hide an interrupted watch or repeat a write.
type configMapAPI struct {
	t      *testing.T
	url    string
	client *http.Client
}

// plainConfigMap is a ConfigMap, or a list of them.
type plainConfigMap struct {
	Metadata struct {
		Name            string
		ResourceVersion int64 `json:",string"`
	}
	Data  map[string]string
	Items []plainConfigMap
}

func newConfigMapAPI(t *testing.T, c *cluster) configMapAPI {
	pair, err := tls.LoadX509KeyPair(c.config.CertFile, c.config.KeyFile)
	testaid.Must(t, err)
	ca, err := os.ReadFile(c.config.CAFile)
	testaid.Must(t, err)
	config := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	return configMapAPI{t, c.config.Host + "/api/v1/namespaces/default/configmaps", &http.Client{Transport: &http.Transport{TLSClientConfig: config}}}
}

// send returns the body of a successful response.
func (a configMapAPI) send(method, path, body string) (io.ReadCloser, error) {
	r, err := http.NewRequestWithContext(a.t.Context(), method, a.url+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", "application/json")
	resp, err := a.client.Do(r)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= http.StatusMultipleChoices {
		said, _ := io.ReadAll(resp.Body)
		return nil, errors.Join(errors.New(string(said)), resp.Body.Close())
	}
	return resp.Body, nil
}

func (a configMapAPI) write(method, name, value string) error {
	path, object := "/"+name, fmt.Sprintf(`{"metadata": {"name": %q}, "data": {"key": %q}}`, name, value)
	switch method {
	case http.MethodPost:
		path = ""
	case http.MethodDelete:
		object = ""
	}
	body, err := a.send(method, path, object)
	if err != nil {
		return err
	}
	return body.Close()
}

// watch returns a function that waits for the next event after a revision.
func (a configMapAPI) watch(revision int64) func() (string, plainConfigMap) {
	body, err := a.send("GET", fmt.Sprint("?watch=1&resourceVersion=", revision), "")
	testaid.Must(a.t, err)
	events := json.NewDecoder(body)
	return func() (string, plainConfigMap) {
		var event struct {
			Type   string
			Object plainConfigMap
		}
		testaid.Must(a.t, events.Decode(&event))
		return event.Type, event.Object
	}
}

// awaitCache waits until the watch cache has exactly these ConfigMaps, at this revision or a
// later one, which it returns.
func (a configMapAPI) awaitCache(want map[string]string, revision int64) int64 {
	a.t.Helper()
	var list plainConfigMap
	harness.Eventually(a.t, fmt.Sprint("the cache has ", want), func() bool {
		body, err := a.send("GET", "?resourceVersion=0", "")
		if list = (plainConfigMap{}); err != nil || errors.Join(json.NewDecoder(body).Decode(&list), body.Close()) != nil {
			return false
		}
		got := map[string]string{}
		for _, item := range list.Items {
			got[item.Metadata.Name] = item.Data["key"]
		}
		return maps.Equal(got, want) && list.Metadata.ResourceVersion >= revision
	})
	return list.Metadata.ResourceVersion
}
