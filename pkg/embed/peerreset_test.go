package embed

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/keelson-io/keelson/pkg/listen/certtest"
)

// TestPeerPortDuringReset: nodes that serve clients only on local sockets, as for a password
// reset, do not serve them on the peer port instead, although authentication is off.
func TestPeerPortDuringReset(t *testing.T) {
	t.Parallel()
	dir, ca := shortDir(t), certtest.New(t)
	configs := configsOf(dir)
	for i := range configs {
		configs[i] = withPeerTLS(t, configs[i], ca, dir)
		configs[i].Cluster.ListenPeerURLs = []string{fmt.Sprintf("unixs://%s/p%d", dir, i+1), "https://127.0.0.1:0"}
	}
	for _, n := range readyNodes(t, configs...) {
		n.write(t, "k")
	}
	cert := ca.IssueAs(t, dir, "tenant", func(c *x509.Certificate) { c.DNSNames = []string{"localhost"} })
	config := &tls.Config{RootCAs: ca.Pool(), ServerName: "localhost", Certificates: []tls.Certificate{cert}}
	conn, err := grpc.NewClient("unix://"+dir+"/p1", grpc.WithTransportCredentials(credentials.NewTLS(config)))
	noError(t, err)
	defer conn.Close()
	for _, method := range []string{
		"/etcdserverpb.KV/Range", "/etcdserverpb.Maintenance/Snapshot", "/etcdserverpb.Auth/UserAdd",
		"/keelson.raft.v1.Peers/Messages", "/keelson.raft.v1.Peers/Snapshot",
	} {
		if err := callPeer(timeout(t), conn, method); !strings.Contains(fmt.Sprint(err), "cannot act as a node") {
			t.Errorf("a tenant calls %s: %v", method, err)
		}
	}
}
