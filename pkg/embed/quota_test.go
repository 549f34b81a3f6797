package embed

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
)

// TestUserQuota has a user who writes until it gets what a kube-apiserver understands.
// Others write on, whichever node of a cluster they ask.
func TestUserQuota(t *testing.T) {
	t.Parallel()
	limited := func(cfg Config) Config {
		cfg.ListenMetricsURLs = []string{"unix://" + filepath.Join(testaid.ShortDir(t), "metrics")}
		cfg.QuotaUserBytes, cfg.MaxRequestBytes, cfg.BcryptCost = 1<<20, 256<<10, 4
		return cfg
	}
	for name, start := range map[string]func(*testing.T) *Server{
		"alone": func(t *testing.T) *Server {
			s, _ := start(t, limited(Config{}))
			return s
		},
		"through a follower": func(t *testing.T) *Server {
			dir := testaid.ShortDir(t)
			nodes := startNodes(t, limited(Fixture.Config(dir, 1, 1, 2)), limited(Fixture.Config(dir, 2, 1, 2)))
			_, follower := leaderAmong(t, nodes)
			return follower.Server
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := start(t)
			c, ctx := clientOf(t, s), testaid.Context(t)
			must := func(_ any, err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			must(c.UserAdd(ctx, "root", "x"))
			must(c.UserGrantRole(ctx, "root", "root"))
			tenants := []string{"one", "two"}
			for _, name := range tenants {
				must(c.UserAdd(ctx, name, "x"))
				must(c.RoleAdd(ctx, name))
				must(c.RoleGrantPermission(ctx, name, "/"+name+"/", clientv3.GetPrefixRangeEnd("/"+name+"/"), clientv3.PermissionType(clientv3.PermReadWrite)))
				must(c.UserGrantRole(ctx, name, name))
			}
			must(c.AuthEnable(ctx))
			as := func(name string) *clientv3.Client {
				return etcdtest.Connect(t, clientv3.Config{Endpoints: s.Endpoints(), Username: name, Password: "x"})
			}
			one, two := as("one"), as("two")
			var err error
			for i := 0; i < 100 && err == nil; i++ {
				_, err = one.Put(ctx, "/one/key", strings.Repeat("v", 100<<10))
			}
			if !errors.Is(err, rpctypes.ErrNoSpace) {
				t.Errorf("the user's writes end with %v", err)
			}
			must(two.Put(ctx, "/two/key", "v"))
			must(one.Get(ctx, "/one/key"))
			must(one.Delete(ctx, "/one/key"))
			if alarms, err := two.AlarmList(ctx); err != nil || len(alarms.Alarms) > 0 {
				t.Errorf("alarms: %v, %v", alarms, err)
			}
			must(two.Grant(ctx, 600))
			if created := <-two.Watch(ctx, "/two/", clientv3.WithPrefix(), clientv3.WithCreatedNotify()); !created.Created {
				t.Fatalf("watch: %v", created)
			}
			_, metrics := fetch(t, s.set.ListenMetricsURLs[0], "/metrics")
			for _, want := range []string{
				fmt.Sprintf(`keelson_user_used_bytes{key="/two/",user="two"} %d`, 256+len("/two/keyv")),
				`keelson_user_quota_bytes{key="/one/",user="one"} 1.048576e+06`,
				`keelson_user_leases{user="two"} 1`,
				fmt.Sprintf(`keelson_user_open_bytes{user="two"} %d`, 17<<10+2*len("/two//two0")), // a stream with one watch
			} {
				if !strings.Contains(metrics, "\n"+want+"\n") {
					t.Errorf("not in the metrics: %s", want)
				}
			}
		})
	}
}

func TestStartAboveQuota(t *testing.T) {
	t.Parallel()
	cfg := Config{DataDir: testaid.ShortDir(t), QuotaBackendBytes: 1}
	s, hook := start(t, cfg)
	if _, err := clientOf(t, s).Put(testaid.Context(t), "a", ""); err == nil || !testaid.HasLine(hook, "exceeds the quota") {
		t.Errorf("want a warning and a refused write: %v", err)
	}
	testaid.Must(t, s.Close())
	cfg.QuotaBackendBytes = 1 << 30 // as advised
	s, _ = start(t, cfg)
	c := clientOf(t, s)
	testaid.Must(t, errorOf(c.AlarmDisarm(testaid.Context(t), &clientv3.AlarmMember{})))
	etcdtest.PutSome(t, c, "a")
}

// TestQuotaOfFollower: the alarm that a follower's lower quota raises also clears by itself.
func TestQuotaOfFollower(t *testing.T) {
	t.Parallel()
	dir, ctx := testaid.ShortDir(t), testaid.Context(t)
	small := Fixture.Config(dir, 2, 1, 2)
	small.QuotaBackendBytes = 1 << 20
	nodes := startNodes(t, Fixture.Config(dir, 1, 1, 2), small)
	leaderAmong(t, nodes)
	c := clientOf(t, nodes[1].Server)
	_, _ = c.MoveLeader(ctx, nodes[0].backend.memberID) // fails if that node leads already
	testaid.Eventually(t, "the alarm", func() bool {
		_, err := c.Put(ctx, "key", strings.Repeat("v", 100<<10))
		return errors.Is(err, rpctypes.ErrNoSpace)
	})
	testaid.Eventually(t, "writes to resume", func() bool {
		revision, _ := nodes[1].backend.newest().store.Revision()
		_, _ = c.Compact(ctx, revision) // succeeds once
		_, err := c.Put(ctx, "key", "")
		return err == nil
	})
}
