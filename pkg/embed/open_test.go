package embed

import (
	"crypto/tls"
	"path/filepath"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
)

// TestConnectionsOfOneUser: a user whose client opens connections in a loop gets no more
// when they take half of the memory. Others still connect, and so does this user when
// connections have ended.
func TestConnectionsOfOneUser(t *testing.T) {
	t.Parallel()
	dir, ca := testaid.ShortDir(t), certtest.New(t)
	path := func(name string) string { return filepath.Join(dir, name) }
	ca.Write(t, path("ca.crt"))
	ca.Issue(t, dir, "server")
	s, logs := start(t, Config{
		DataDir:           path("data"),
		ListenClientURLs:  []string{"unixs://" + path("server"), "unix://" + path("plain")}, // clients verify the certificate against the file name
		ListenMetricsURLs: []string{"unix://" + path("metrics")},
		MemoryBytes:       48 << 20,
		TLS:               TLS{CertFile: path("server.crt"), KeyFile: path("server.key"), TrustedCAFile: path("ca.crt"), ClientCertAuth: true},
	})
	ctx := testaid.Context(t)
	admin := etcdtest.Connect(t, clientv3.Config{Endpoints: s.Endpoints()[1:]})
	for _, send := range []func() error{
		func() error {
			_, err := admin.UserAddWithOptions(ctx, "root", "", &clientv3.UserAddOptions{NoPassword: true})
			return err
		},
		func() error { _, err := admin.UserGrantRole(ctx, "root", "root"); return err },
		func() error { _, err := admin.AuthEnable(ctx); return err },
	} {
		if err := send(); err != nil {
			t.Fatal(err)
		}
	}
	open := func(user tls.Certificate) (*grpc.ClientConn, error) {
		config := &tls.Config{RootCAs: ca.Pool(), Certificates: []tls.Certificate{user}, ServerName: "server", MinVersion: tls.VersionTLS12}
		conn, err := grpc.NewClient("unix://"+path("server"), grpc.WithTransportCredentials(credentials.NewTLS(config)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		_, err = pb.NewAuthClient(conn).AuthStatus(ctx, &pb.AuthStatusRequest{})
		return conn, err
	}
	leak, other := ca.Issue(t, dir, "leak"), ca.Issue(t, dir, "other")
	const most = 500
	var conns []*grpc.ClientConn
	for len(conns) < most {
		conn, err := open(leak)
		if err != nil {
			break
		}
		conns = append(conns, conn)
	}
	if n := len(conns); n < 50 || n == most {
		t.Errorf("the user got %d connections", n)
	}
	if _, err := open(other); err != nil {
		t.Errorf("another user: %v", err)
	}
	named := false
	for _, e := range logs.AllEntries() {
		named = named || e.Message == "refused a connection" && e.Data["user"] == "leak"
	}
	if !named {
		t.Error("the log does not name the user")
	}
	for _, conn := range conns {
		_ = conn.Close()
	}
	for _, err := open(leak); err != nil; _, err = open(leak) { // the server learns of it a moment later
		if ctx.Err() != nil {
			t.Fatalf("after they have ended: %v", err)
		}
	}
	if _, metrics := fetch(t, "unix://"+path("metrics"), "/metrics"); !strings.Contains(metrics, `keelson_user_open_bytes{user="other"}`) {
		t.Error("the metrics do not show what a user has open")
	}
}
