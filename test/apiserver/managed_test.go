package apiserver

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestManagedPostgres runs two kube-apiservers on two servers, 2 ms from a synchronous pair behind
// one address. While one creates objects as fast as it can, a controller manager on the other
// keeps its lease. The database then fails over, and loses nothing.
func TestManagedPostgres(t *testing.T) {
	tier.Scheduled(t, "managed")
	t.Run("direct", func(t *testing.T) { testManaged(t, func(db *harness.Postgres) string { return db.Dir }) })
	t.Run("PgBouncer", func(t *testing.T) { testManaged(t, func(db *harness.Postgres) string { return db.StartPgBouncer(t) }) })
}

func testManaged(t *testing.T, socketDir func(*harness.Postgres) string) {
	primary := harness.StartPostgres(t)
	standby := primary.StartStandby(t)
	primary.MakeSynchronous(t)
	address := harness.StartProxy(t, socketDir(primary))
	start := func(name string) *cluster {
		return startOn(t, harness.StartServer(t, harness.Keelson, "--name", name, "--datastore", harness.PostgresURL(address.Dir, "keelson")))
	}
	busy, quiet := start("busy"), start("quiet")
	ns := busy.namespace(t, "burst")
	manager := quiet.startControllers(t, "--leader-elect=true")
	quiet.awaitRenewals(t, manager, 1)

	unlimited := rest.CopyConfig(busy.config)
	unlimited.QPS = -1
	client, err := kubernetes.NewForConfig(unlimited)
	testaid.Must(t, err)
	acked := &acknowledged{versions: map[string]string{}}
	var writers sync.WaitGroup
	defer writers.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for w := range 30 {
		writers.Go(func() { acked.create(ctx, client.CoreV1().ConfigMaps(ns), w) })
	}
	progress := func(what string) {
		target := acked.count.Load() + 500
		harness.Eventually(t, what, func() bool { return acked.count.Load() >= target })
	}
	progress("the burst begins")
	quiet.awaitRenewals(t, manager, 15) // twice the duration of the lease
	progress("the burst continues")

	testaid.Must(t, primary.Kill())
	_, err = standby.Query("SELECT pg_promote()")
	testaid.Must(t, err)
	address.Redirect(socketDir(standby))
	progress("the burst continues after the failover")
	cancel()
	writers.Wait()

	harness.Eventually(t, "the other kube-apiserver writes after the failover", func() bool {
		cm := configMap("", "")
		cm.GenerateName = "after-"
		_, err := quiet.client.CoreV1().ConfigMaps(ns).Create(t.Context(), cm, metav1.CreateOptions{})
		return err == nil
	})
	// A new control plane has no cache that could hide a loss.
	for _, c := range []*cluster{busy, quiet, start("new")} {
		acked.verify(t, c.client.CoreV1().ConfigMaps(ns))
	}
}

// TestSlowCommitsKeepLeadership: five servers write to a PostgreSQL whose syncs take 1.5 s. The controller manager gives each
// renewal of its lease 5 s. That is enough for the sync in flight, one of the WAL writer and its own, but not for a turn of each server.
func TestSlowCommitsKeepLeadership(t *testing.T) {
	tier.Scheduled(t, "managed")
	db := harness.StartSlowPostgres(t)
	url := harness.PostgresURL(harness.StartProxy(t, db.Dir).Dir, "keelson")
	var servers []*harness.Server
	for _, name := range []string{"a", "b", "c", "d", "e"} {
		servers = append(servers, harness.StartServer(t, harness.Keelson, "--name", name, "--datastore", url))
	}
	c := startOn(t, servers[0])
	manager := c.startControllers(t, "--leader-elect=true")
	c.awaitRenewals(t, manager, 2)

	var writers sync.WaitGroup
	defer writers.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for _, server := range servers {
		for range 4 {
			writers.Go(func() { writeOccasionally(ctx, t, server) })
		}
	}
	testaid.Must(t, db.DelaySyncs(1500*time.Millisecond))
	c.awaitRenewals(t, manager, 10) // four times the duration of the lease
	testaid.Must(t, db.DelaySyncs(0))
}

// writeOccasionally stands for the kubelets and controllers of a server's kube-apiserver.
func writeOccasionally(ctx context.Context, t *testing.T, server *harness.Server) {
	for ; ctx.Err() == nil; time.Sleep(rand.N(time.Second)) { // unseeded: it keeps the servers out of step
		key := rand.Uint64()                        // unseeded: it only has to be new
		put := fmt.Sprintf(`{"key": "%016x"}`, key) // hexadecimal digits are valid base64
		status, body, err := server.Do(ctx, http.MethodPost, "/v3/kv/put", put)
		timedOut := status == http.StatusServiceUnavailable // it has no deadline, so the server's own limit applies
		if status != http.StatusOK && !timedOut && ctx.Err() == nil {
			t.Errorf("a put: %d %s %v", status, body, err)
			return
		}
	}
}

// awaitRenewals waits until the controller manager has written its lease n times. It exits if
// it loses the lease.
func (c *cluster) awaitRenewals(t *testing.T, manager *harness.Process, n int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	w, err := c.client.CoordinationV1().Leases(metav1.NamespaceSystem).Watch(ctx, metav1.ListOptions{FieldSelector: "metadata.name=kube-controller-manager"})
	testaid.Must(t, err)
	defer w.Stop()
	for i := range n + 1 { // the first event shows the existing lease
		select {
		case <-manager.Done():
			t.Fatalf("the controller manager exited after %d versions of its lease", i)
		case e := <-w.ResultChan():
			if _, ok := e.Object.(*coordinationv1.Lease); !ok {
				t.Fatalf("the watch ended after %d versions of the lease: %v", i, e.Object)
			}
		}
	}
}
