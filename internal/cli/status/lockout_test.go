package status_test

import (
	"crypto/tls"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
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

// TestLostClientCertAuth follows the advice of the log and of the commands.
func TestLostClientCertAuth(t *testing.T) {
	t.Parallel()
	dir, ca := testaid.ShortDir(t), certtest.New(t)
	ca.Write(t, dir+"/ca.crt")
	ca.Issue(t, dir, "localhost")
	const setting, warning = "--client-cert-auth", "users without a password"
	url := "unixs://" + dir + "/localhost"
	var server *clitest.Process
	restart := func(args ...string) {
		if server != nil {
			server.Signal(syscall.SIGTERM)
			server.Ends()
		}
		server = clitest.StartProcess(t, dir, nil, append(args, "--data-dir=data", "--listen-client-urls="+url, "--bcrypt-cost=4",
			"--cert-file=localhost.crt", "--key-file=localhost.key", "--trusted-ca-file=ca.crt")...)
		server.Says(clitest.Ready)
	}
	restart(setting)
	secure := &tls.Config{RootCAs: ca.Pool(), Certificates: []tls.Certificate{ca.Issue(t, dir, "root")}, MinVersion: tls.VersionTLS12}
	root, ctx := etcdtest.Connect(t, clientv3.Config{Endpoints: []string{url}, TLS: secure}), t.Context()
	for name, password := range map[string]string{"root": "", "admin": "pw"} {
		testaid.Must(t, clitest.ErrOf(root.UserAddWithOptions(ctx, name, password, &clientv3.UserAddOptions{NoPassword: password == ""})))
		testaid.Must(t, clitest.ErrOf(root.UserGrantRole(ctx, name, "root")))
	}
	testaid.Must(t, clitest.ErrOf(root.AuthEnable(ctx)))

	restart()
	if !server.Logged(warning) {
		t.Error("the log has no warning")
	}
	asRoot := " --endpoints=" + url + " --cacert=" + dir + "/ca.crt --cert=" + dir + "/root.crt --key=" + dir + "/root.key"
	status := "status -o json --timeout=20s" + asRoot
	clitest.Prints(t, clitest.ExitUnchecked, status, setting)
	clitest.Prints(t, clitest.ExitFailed, "snapshot save "+dir+"/saved.db"+asRoot, setting)
	clitest.Prints(t, clitest.ExitFailed, status+" --user=admin:pw", warning) // the exit code is that of the short-lived test CA

	restart(setting)
	if server.Logged(warning) {
		t.Error("the log still has the warning")
	}
	clitest.Settles(t, clitest.ExitFailed, status, "client-ca", "!"+setting)
}
