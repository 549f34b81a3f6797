package serve_test

import (
	"context"
	"errors"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestPasswordIsNotShown: a password from a variable or a file appears neither in the
// list of processes nor in the log. For one on the command line, the log has a warning.
func TestPasswordIsNotShown(t *testing.T) {
	db := pgtest.ForTest(t)
	socket := func(dir string) string { return "--listen-client-urls=unix://" + dir + "/k.sock" }
	dir := testaid.ShortDir(t)
	p := clitest.StartProcess(t, dir, []string{"KEELSON_DATASTORE=" + db.URL("postgres")}, "--data-dir="+dir, "--log-level=debug", socket(dir))
	p.Says(clitest.Ready)
	arguments, err := os.ReadFile("/proc/" + strconv.Itoa(p.Process.Pid) + "/cmdline")
	if err != nil {
		t.Skipf("/proc, which has the arguments of processes, is missing: %v", err)
	}
	if strings.Contains(string(arguments), pgtest.Password) {
		t.Errorf("the arguments are %q", arguments)
	}
	p.Signal(syscall.SIGTERM)
	if code := p.Ends(); code != 0 {
		t.Errorf("exit code %d", code)
	}
	if p.Logged(pgtest.Password) {
		t.Error("the log shows the password")
	}

	dir = testaid.ShortDir(t)
	p = clitest.StartProcess(t, dir, nil, "--data-dir="+dir, "--datastore="+db.URL("postgres"), socket(dir))
	p.Says("every user of this machine can see the database's password")
	p.Says(clitest.Ready)
	p.Signal(syscall.SIGTERM)
	p.Ends()
	if p.Logged(pgtest.Password) {
		t.Error("the log shows the password")
	}
}

// The longest delay after the loss of the instance that expires leases: its term, the
// next look at the row, and some slack. Then the full TTL of every lease starts again.
const takeOver = 15*time.Second + 2*time.Second + 2*time.Second

// instance is a server and a client of it.
type instance struct {
	*clitest.Process
	client *clientv3.Client
}

// twoInstances starts two instances on one database. The first expires leases.
func twoInstances(t *testing.T) (lessor, second instance) {
	t.Helper()
	env := []string{"KEELSON_DATASTORE=" + pgtest.ForTest(t).URL("postgres")}
	start := func(name, line string) instance {
		dir := testaid.ShortDir(t)
		url := "unix://" + dir + "/k.sock"
		p := clitest.StartProcess(t, dir, env, "--name="+name, "--data-dir="+dir, "--listen-client-urls="+url)
		p.Says(line)
		return instance{p, clitest.Connect(t, url)}
	}
	return start("a", "this instance expires leases"), start("b", clitest.Ready)
}

// lease grants a lease of ttl seconds, and attaches it to key.
func lease(ctx context.Context, t *testing.T, c *clientv3.Client, key string, ttl int64) clientv3.LeaseID {
	t.Helper()
	granted, err := c.Grant(ctx, ttl)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Put(ctx, key, "", clientv3.WithLease(granted.ID)); err != nil {
		t.Fatal(err)
	}
	return granted.ID
}

// waitGone waits until key is deleted.
func waitGone(ctx context.Context, t *testing.T, c *clientv3.Client, key string) {
	t.Helper()
	for ctx.Err() == nil {
		got, err := c.Get(ctx, key)
		if err == nil && len(got.Kvs) == 0 {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
	t.Fatalf("%s is still there", key)
}

// TestLessorKilled kills the instance that expires leases. Another one must take over in
// time. No lease may end early, and one that is kept alive must not end.
func TestLessorKilled(t *testing.T) {
	tier.Scheduled(t, "soak")
	lessor, second := twoInstances(t)
	c := second.client
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	const ttl = 5
	short, kept := lease(ctx, t, c, "short", ttl), lease(ctx, t, c, "kept", ttl)
	renewals, err := c.KeepAlive(ctx, kept)
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		for range renewals { // to check that renewals keep working
		}
	}()
	if _, err := c.KeepAliveOnce(ctx, short); err != nil {
		t.Fatal(err)
	}
	start := time.Now()
	lessor.Signal(syscall.SIGKILL)
	second.Says("this instance expires leases")
	took := time.Since(start)
	waitGone(ctx, t, c, "short")
	gone := time.Since(start)
	t.Logf("the other instance took over after %v, the lease of %d s ended after %v", took, ttl, gone)
	if took > takeOver {
		t.Errorf("the other instance took over after %v, want less than %v", took, takeOver)
	}
	if gone < took+ttl*time.Second-time.Second || gone > took+(ttl+3)*time.Second {
		t.Errorf("the lease of %d s ended %v after that", ttl, gone-took)
	}
	if got, err := c.Get(ctx, "kept"); err != nil || len(got.Kvs) != 1 {
		t.Errorf("the lease that is kept alive: %v, %v", got, err)
	}
	if _, err := c.KeepAliveOnce(ctx, short); !errors.Is(err, rpctypes.ErrLeaseNotFound) {
		t.Errorf("the lease that has ended is kept alive: %v", err)
	}
}

// TestLessorPaused pauses the instance that expires leases for longer than its term. When
// it continues, some leases look expired to it. It must not revoke them: they were
// renewed, or the other instance has started their TTL again.
func TestLessorPaused(t *testing.T) {
	tier.Scheduled(t, "soak")
	lessor, second := twoInstances(t)
	c := second.client
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	const ttl = 10
	for _, key := range []string{"x", "y", "z"} {
		lease(ctx, t, lessor.client, key, ttl)
	}
	lessor.Signal(syscall.SIGSTOP)
	second.Says("this instance expires leases")
	took := time.Now()
	lessor.Signal(syscall.SIGCONT)
	lessor.Says("this instance no longer expires leases")
	for time.Since(took) < (ttl-1)*time.Second {
		if got, err := c.Get(ctx, "", clientv3.WithPrefix()); err != nil || len(got.Kvs) != 3 {
			t.Fatalf("%v after another had taken over: %v, %v, want 3 keys", time.Since(took), got, err)
		}
		time.Sleep(100 * time.Millisecond)
	}
	for _, key := range []string{"x", "y", "z"} {
		waitGone(ctx, t, c, key)
	}
	if late := time.Since(took); late > (ttl+3)*time.Second {
		t.Errorf("leases of %d s ended after %v", ttl, late)
	}
}
