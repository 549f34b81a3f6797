package status_test

import (
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestLockedOutAPIServer follows the advice of the status.
func TestLockedOutAPIServer(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	url := "unix://" + dir + "/sock"
	clitest.StartProcess(t, dir, nil, "--data-dir=data", "--listen-client-urls="+url, "--bcrypt-cost=4").Says(clitest.Ready)
	anonymous, ctx := clitest.Connect(t, url), t.Context()
	must := func(_ any, err error) {
		t.Helper()
		testaid.Must(t, err)
	}
	must(anonymous.UserAdd(ctx, "root", "pw"))
	must(anonymous.UserGrantRole(ctx, "root", "root"))
	must(anonymous.AuthEnable(ctx))
	refuse := func(key string) {
		t.Helper()
		if _, err := anonymous.Get(ctx, key); err == nil {
			t.Fatal("a client without a user has read " + key)
		}
	}
	status := "status -o json --timeout=20s --endpoints=" + url
	refuse("/registry/secrets/")
	clitest.Settles(t, clitest.ExitOK, status+" --user=root:pw")
	refuse("/registry/health")
	clitest.Settles(t, clitest.ExitFailed, status+" --user=root:pw", string(health.CodeLockedOut))

	root, err := clientv3.New(clientv3.Config{Endpoints: []string{url}, Username: "root", Password: "pw", Context: ctx, Logger: zap.NewNop()})
	testaid.Must(t, err)
	defer root.Close()
	must(root.AuthDisable(ctx))
	clitest.Settles(t, clitest.ExitOK, status)
}
