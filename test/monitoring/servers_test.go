package monitoring

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clustertest"
	"github.com/keelson-io/keelson/test/harness"
)

// startServers starts two clusters, an instance on PostgreSQL and one on MariaDB, which
// together have every metric. It loads them until the test ends, and returns the
// addresses of their metrics.
func startServers(t *testing.T) (metrics []string) {
	t.Helper()
	server := func(args ...string) *harness.Server {
		metrics = append(metrics, harness.FreeAddress(t))
		args = append(args, "--listen-metrics-urls=http://"+metrics[len(metrics)-1], "--metrics=extensive")
		return harness.NewServer(t, harness.Keelson, harness.KeelsonBinary(t), args...)
	}
	dir, address := harness.TempDir(t), harness.FreeAddress(t)
	var servers []*harness.Server
	three, two := clustertest.NewMembers(dir, "a", "b", "c"), clustertest.NewMembers(dir, "d", "e")
	for _, m := range three {
		servers = append(servers, server(append(three.Flags(m.Name), "--snapshot-schedule=@daily",
			"--snapshot-dir="+filepath.Join(dir, "backups"), "--continuous-backup="+filepath.Join(dir, "log"))...))
	}
	for _, m := range two {
		servers = append(servers, server(append(two.Flags(m.Name), "--witness="+dir)...))
	}
	pki := harness.NewPKI(t, dir)
	onPostgres := server("--datastore", harness.StartPostgres(t).URL("keelson"), "--cert-file="+pki.ServerCert, "--key-file="+pki.ServerKey,
		"--listen-client-urls=unix://client.sock,https://"+address, "--advertise-client-urls=https://"+address)
	onMariaDB := server("--datastore", harness.StartMySQL(t).URL("keelson"), "--quota-user-bytes=10000000", "--bcrypt-cost=4",
		"--history-retention=1h")
	servers = clustertest.Start(append(servers, onPostgres, onMariaDB)...)

	cluster, full := connect(t, servers[0], ""), connect(t, onPostgres, "")
	addTenant(t, onMariaDB)
	_, err := pb.NewMaintenanceClient(full.ActiveConnection()).Alarm(t.Context(), &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE})
	testaid.Must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	events := cluster.Watch(ctx, "key")
	var wg sync.WaitGroup
	wg.Go(func() {
		for range events {
		}
	})
	wg.Go(func() {
		for ctx.Err() == nil {
			if err := load(ctx, cluster); err != nil && ctx.Err() == nil {
				t.Errorf("the cluster: %v", err)
				return
			}
			if _, err := full.Put(ctx, "key", "value"); !errors.Is(err, rpctypes.ErrNoSpace) && ctx.Err() == nil {
				t.Errorf("a put in spite of the alarm: %v", err)
				return
			}
		}
	})
	t.Cleanup(func() {
		stop()
		wg.Wait()
	})
	return metrics
}

// load sends the requests that a kube-apiserver sends.
func load(ctx context.Context, c *clientv3.Client) error {
	put, err := c.Put(ctx, "key", "value")
	if err != nil {
		return err
	}
	update := c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision("key"), "=", put.Header.Revision)).Then(clientv3.OpPut("key", "more")).Else(clientv3.OpGet("key"))
	if _, err := update.Commit(); err != nil {
		return err
	}
	_, err = c.Get(ctx, "key")
	return err
}

// addTenant creates a user with a quota, a lease and a watch.
func addTenant(t *testing.T, s *harness.Server) {
	t.Helper()
	ctx, c := t.Context(), connect(t, s, "")
	must := func(_ any, err error) {
		t.Helper()
		testaid.Must(t, err)
	}
	must(c.RoleAdd(ctx, "tenant"))
	must(c.RoleGrantPermission(ctx, "tenant", "/tenant/", clientv3.GetPrefixRangeEnd("/tenant/"), clientv3.PermissionType(clientv3.PermReadWrite)))
	for user, role := range map[string]string{"root": "root", "tenant": "tenant"} {
		must(c.UserAdd(ctx, user, "password"))
		must(c.UserGrantRole(ctx, user, role))
	}
	must(c.AuthEnable(ctx))
	tenant := connect(t, s, "tenant")
	must(tenant.Grant(ctx, 3600))
	created := <-tenant.Watch(ctx, "/tenant/key", clientv3.WithCreatedNotify())
	testaid.Must(t, created.Err())
}

// connect logs in as user, unless that is empty.
func connect(t *testing.T, s *harness.Server, user string) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{"unix://" + s.Socket}, Username: user, Password: "password", Logger: zap.NewNop()})
	testaid.Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}
