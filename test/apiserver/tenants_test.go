package apiserver

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/keelson-io/keelson/test/harness"
)

// TestTenants runs two kube-apiservers on one keelson, set up as in docs/tenants.md. One tenant
// is restored, and then moves in from a server with a much higher revision. Neither
// kube-apiserver restarts, and the other tenant's watch stays open.
func TestTenants(t *testing.T) {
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
	start := func(name, address, through string) *cluster {
		run(keelson, address, "tenant", "create", name, "--quota-bytes=1GiB")
		flags := append(files("--etcd-certfile=", name), "--etcd-prefix=/"+name, "--etcd-compaction-interval=0", "--etcd-cafile="+pki.CA)
		return startOn(t, &harness.Server{Endpoint: "https://" + through}, flags...)
	}
	front := startBalancer(t, first)
	a, neighbor := start("a", first, front.Addr().String()), start("ab", second, second)
	own, others := a.client.CoreV1().ConfigMaps("default"), neighbor.client.CoreV1().ConfigMaps("default")
	create := func(name string) {
		t.Helper()
		_, err := own.Create(t.Context(), configMap(name, "saved"), metav1.CreateOptions{})
		check(t, err)
	}
	undisturbed, err := others.Watch(t.Context(), metav1.ListOptions{})
	check(t, err)
	defer undisturbed.Stop()

	create("changed")
	create("deleted")
	backup := filepath.Join(dir, "a.db")
	run(keelson, first, "tenant", "backup", "a", backup)
	_, err = own.Update(t.Context(), configMap("changed", "later"), metav1.UpdateOptions{})
	check(t, err)
	check(t, own.Delete(t.Context(), "deleted", metav1.DeleteOptions{}))
	create("added")
	list, err := own.List(t.Context(), metav1.ListOptions{})
	check(t, err)
	events, err := own.Watch(t.Context(), metav1.ListOptions{ResourceVersion: list.ResourceVersion})
	check(t, err)
	defer events.Stop()
	run(keelson, first, "tenant", "restore", "a", backup, "--force")
	seen, changes := revisionOf(t, list.ResourceVersion), map[string]watch.EventType{}
	for range 3 {
		e := <-events.ResultChan()
		object, ok := e.Object.(*corev1.ConfigMap)
		if !ok || revisionOf(t, object.ResourceVersion) <= seen {
			t.Fatalf("after revision %d: %v", seen, e)
		}
		seen, changes[object.Name] = revisionOf(t, object.ResourceVersion), e.Type
	}
	if got := fmt.Sprint(changes); got != "map[added:DELETED changed:MODIFIED deleted:ADDED]" {
		t.Errorf("the restore looks like %s", got)
	}
	want := map[string]string{"changed": "saved", "deleted": "saved"}
	a.awaitCache(t, want, seen)

	var written atomic.Int64
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			if _, err := own.Create(t.Context(), configMap(fmt.Sprint("w", written.Load()), "saved"), metav1.CreateOptions{}); err != nil {
				return
			}
			written.Add(1)
		}
	}()
	harness.Eventually(t, "the tenant writes", func() bool { return written.Load() > 3 })
	run(keelson, first, "tenant", "move", "a", "--to=https://"+second)
	<-stopped
	for i := range written.Load() {
		want[fmt.Sprint("w", i)] = "saved"
	}
	front.switchTo(second)
	harness.Eventually(t, "the tenant writes to the second server", func() bool {
		_, err := own.Update(t.Context(), configMap("changed", "moved"), metav1.UpdateOptions{})
		return err == nil
	})
	want["changed"] = "moved"
	a.awaitCache(t, want, seen+written.Load())

	run(keelson, second, "tenant", "delete", "a", "--force")
	_, err = others.Create(t.Context(), configMap("neighbor", "1"), metav1.CreateOptions{})
	check(t, err)
	if e := <-undisturbed.ResultChan(); e.Type != watch.Added {
		t.Errorf("the neighbor's watch gets %v", e)
	}
	neighbor.awaitCache(t, map[string]string{"neighbor": "1"}, 0)
}

func revisionOf(t *testing.T, resourceVersion string) int64 {
	t.Helper()
	revision, err := strconv.ParseInt(resourceVersion, 10, 64)
	check(t, err)
	return revision
}

// awaitCache waits until the watch cache has exactly these ConfigMaps, at this revision or a later one.
func (c *cluster) awaitCache(t *testing.T, want map[string]string, revision int64) {
	t.Helper()
	harness.Eventually(t, fmt.Sprint("the cache has ", want), func() bool {
		list, err := c.client.CoreV1().ConfigMaps("default").List(t.Context(), metav1.ListOptions{ResourceVersion: "0"})
		if err != nil {
			return false
		}
		got := map[string]string{}
		for _, item := range list.Items {
			got[item.Name] = item.Data["key"]
		}
		return maps.Equal(got, want) && revisionOf(t, list.ResourceVersion) >= revision
	})
}

// balancer forwards TCP connections to one server at a time.
type balancer struct {
	net.Listener

	mu     sync.Mutex
	target string     // mu
	open   []net.Conn // mu
}

func startBalancer(t *testing.T, target string) *balancer {
	l, err := net.Listen("tcp", harness.FreeAddress(t))
	check(t, err)
	b := &balancer{Listener: l, target: target}
	var accepting, copying sync.WaitGroup
	accepting.Go(func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			b.mu.Lock()
			if server, err := new(net.Dialer).DialContext(context.Background(), "tcp", b.target); err != nil {
				_ = client.Close()
			} else {
				b.open = append(b.open, client, server)
				copying.Go(func() { _, _ = io.Copy(server, client); _ = server.Close() })
				copying.Go(func() { _, _ = io.Copy(client, server); _ = client.Close() })
			}
			b.mu.Unlock()
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		accepting.Wait()
		b.switchTo("")
		copying.Wait()
	})
	return b
}

// switchTo closes all connections, and forwards new ones to target.
func (b *balancer) switchTo(target string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range b.open {
		_ = c.Close()
	}
	b.target, b.open = target, nil
}
