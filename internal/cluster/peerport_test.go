package cluster_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/embedtest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

// TestClusterTLS: nodes recognize each other by certificates of one CA, and let
// nobody else in.
func TestClusterTLS(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	ca, other := certtest.New(t), certtest.New(t)
	ca.Write(t, filepath.Join(dir, "ca.crt"))
	peer := ca.Issue(t, dir, "localhost")
	nodes := embedtest.StartAll(t, embedtest.Configs(dir, 3, func(cfg *embed.Config) {
		cfg.Cluster.InitialCluster = strings.ReplaceAll(cfg.Cluster.InitialCluster, "unix://", "unixs://")
		cfg.Cluster.PeerTLS = embed.TLS{
			CertFile: filepath.Join(dir, "localhost.crt"), KeyFile: filepath.Join(dir, "localhost.key"),
			TrustedCAFile: filepath.Join(dir, "ca.crt"), ClientCertAuth: true,
		}
	})...)
	_, follower := embedtest.Leader(t, nodes...)
	if _, err := follower.Client().Put(t.Context(), "k", "1"); err != nil {
		t.Fatalf("Put: %v", err)
	}
	sameHash(t.Context(), t, nodes)

	foreign := other.Issue(t, t.TempDir(), "localhost")
	for what, certificates := range map[string][]tls.Certificate{
		"a certificate of the nodes' CA": {peer}, "none": nil, "one of another CA": {foreign},
	} {
		creds := credentials.NewTLS(&tls.Config{RootCAs: ca.Pool(), ServerName: "localhost", Certificates: certificates, MinVersion: tls.VersionTLS12})
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		members, err := askMembers(ctx, dir, creds)
		cancel()
		if let := err == nil && len(members) == 3; let != (len(certificates) > 0 && what != "one of another CA") {
			t.Errorf("with %s: %v, %v", what, members, err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if _, err := askMembers(ctx, dir, nil); err == nil {
		t.Error("without TLS a node answers")
	}
}

// TestPeerLimits: what clients may do does not bound the nodes, and their URLs
// tell the version and nothing else.
func TestPeerLimits(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	nodes := embedtest.StartAll(t, embedtest.Configs(dir, 3, func(cfg *embed.Config) {
		cfg.MaxConcurrentStreams, cfg.MaxRequestBytes, cfg.GRPCKeepAliveMinTime = 1, 1000, time.Hour
	})...)
	_, follower := embedtest.Leader(t, nodes...)
	var puts errgroup.Group
	for i := range 100 { // with the others' a batch of more than a client may send
		puts.Go(func() error {
			_, err := follower.Client().Put(t.Context(), fmt.Sprint("k", i), strings.Repeat("v", 900))
			return err
		})
	}
	if err := puts.Wait(); err != nil {
		t.Fatalf("Put: %v", err)
	}
	client := http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", filepath.Join(dir, "p1"))
	}}}
	defer client.CloseIdleConnections()
	for path, want := range map[string]int{"/version": http.StatusOK, "/metrics": http.StatusNotFound, "/health": http.StatusNotFound} {
		resp, err := client.Get("http://node" + path)
		if err != nil {
			t.Fatalf("GET %s: %v", path, err)
		}
		body, err := io.ReadAll(resp.Body)
		if err := errors.Join(err, resp.Body.Close()); err != nil {
			t.Fatal(err)
		}
		if resp.StatusCode != want || want == http.StatusOK && !strings.Contains(string(body), `"etcdserver"`) {
			t.Errorf("GET %s of a peer URL: %d, %s", path, resp.StatusCode, body)
		}
	}
}

// TestPeerPortDuringReset: nodes that serve clients only on local sockets, as for a password
// reset, do not serve them on the peer port instead, although authentication is off.
func TestPeerPortDuringReset(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir, ca := testaid.ShortDir(t), certtest.New(t)
	configs := embedtest.Configs(dir, 3)
	for i := range configs {
		configs[i] = embedtest.WithPeerTLS(t, configs[i], ca, dir)
		configs[i].Cluster.ListenPeerURLs = []string{fmt.Sprintf("unixs://%s/p%d", dir, i+1), "https://127.0.0.1:0"}
	}
	for _, n := range embedtest.StartAll(t, configs...) {
		write(t, n, "k")
	}
	cert := ca.IssueAs(t, dir, "tenant", func(c *x509.Certificate) { c.DNSNames = []string{"localhost"} })
	config := &tls.Config{RootCAs: ca.Pool(), ServerName: "localhost", Certificates: []tls.Certificate{cert}}
	conn, err := grpc.NewClient("unix://"+dir+"/p1", grpc.WithTransportCredentials(credentials.NewTLS(config)))
	testaid.Must(t, err)
	defer conn.Close()
	for _, method := range []string{
		"/etcdserverpb.KV/Range", "/etcdserverpb.Maintenance/Snapshot", "/etcdserverpb.Auth/UserAdd",
		"/keelson.raft.v1.Peers/Messages", "/keelson.raft.v1.Peers/Snapshot",
	} {
		if err := callPeer(testaid.Context(t), conn, method); !strings.Contains(fmt.Sprint(err), "cannot act as a node") {
			t.Errorf("a tenant calls %s: %v", method, err)
		}
	}
}

// callPeer calls a method with an empty request, and returns the first answer's error.
func callPeer(ctx context.Context, conn *grpc.ClientConn, method string) error {
	s, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	if err != nil {
		return err
	}
	_ = s.SendMsg(&emptypb.Empty{}) // RecvMsg has the error
	_ = s.CloseSend()
	return s.RecvMsg(&emptypb.Empty{})
}

// TestClientOnPeerPort: with users, no method of the peer port serves a client of the nodes'
// CA, and the nodes work on, even those whose common names are users.
func TestClientOnPeerPort(t *testing.T) {
	t.Parallel()
	dir, ca := testaid.ShortDir(t), certtest.New(t)
	configs := embedtest.Configs(dir, 3)
	for i := range configs {
		configs[i] = embedtest.WithPeerTLS(t, configs[i], ca, dir)
		configs[i].BcryptCost = 4
	}
	nodes := embedtest.StartAll(t, configs...)
	clients := map[string]*grpc.ClientConn{}
	for name, change := range map[string]func(*x509.Certificate){
		"no-address":    func(c *x509.Certificate) { c.DNSNames, c.IPAddresses = nil, nil },
		"other-address": func(c *x509.Certificate) { c.DNSNames, c.IPAddresses = nil, []net.IP{net.IPv4(127, 0, 0, 1)} },
		"client-only": func(c *x509.Certificate) {
			c.DNSNames, c.ExtKeyUsage = []string{"localhost"}, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
		},
		"not-a-user": func(c *x509.Certificate) { c.DNSNames = []string{"localhost"} },
		"tenant":     func(c *x509.Certificate) { c.DNSNames = []string{"localhost"} },
	} {
		config := &tls.Config{RootCAs: ca.Pool(), ServerName: "localhost", Certificates: []tls.Certificate{ca.IssueAs(t, dir, name, change)}}
		conn, err := grpc.NewClient("unix://"+dir+"/p1", grpc.WithTransportCredentials(credentials.NewTLS(config)))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		clients[name] = conn
	}
	ctx := testaid.Context(t)
	early, err := pb.NewWatchClient(clients["no-address"]).Watch(ctx)
	if err == nil {
		err = early.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}})
	}
	if err == nil {
		_, err = early.Recv()
	}
	if err != nil {
		t.Fatalf("without users: %v", err)
	}
	etcdtest.EnableUsers(t, nodes[0].Client(), "tenant", "n1", "n2", "n3")
	for err == nil {
		_, err = early.Recv()
	}
	if ctx.Err() != nil {
		t.Fatal("a stream outlives auth enable")
	}
	for name, conn := range clients {
		for _, method := range []string{
			"/etcdserverpb.KV/Range", "/etcdserverpb.Maintenance/Snapshot", "/etcdserverpb.Cluster/MemberAdd",
			"/keelson.raft.v1.Peers/Messages", "/keelson.raft.v1.Peers/Snapshot", "/keelson.raft.v1.Peers/Publish",
			"/keelson.raft.v1.Peers/Ping", "/keelson.raft.v1.Peers/Cluster",
		} {
			if (name == "tenant" || name == "not-a-user") && strings.HasSuffix(method, "/Cluster") { // it may be a joining node
				continue
			}
			if err := callPeer(ctx, conn, method); status.Code(err) != codes.PermissionDenied || !strings.Contains(err.Error(), "cannot act as a node") {
				t.Errorf("%s calls %s: %v", name, method, err)
			}
		}
	}

	nodetest.CloseNodes(t, nodes...)
	for _, n := range embedtest.StartAll(t, configs...) {
		root := etcdtest.Connect(t, clientv3.Config{Endpoints: n.Endpoints(), Username: "root", Password: "pw"})
		n.Client = func() *clientv3.Client { return root }
		write(t, n, "k")
		defer nodetest.CloseNodes(t, n)
	}
}

// TestRemovedNodeAtGate: a removed node's certificate fits no member, and the node must still
// learn that it was removed. With the advised flag, named nodes pass whatever their addresses.
func TestRemovedNodeAtGate(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir, ca := testaid.ShortDir(t), certtest.New(t)
	var configs []embed.Config
	for i := 1; i <= 2; i++ {
		cfg := embedtest.WithPeerTLS(t, embedtest.Config(dir, i, 1, 2), ca, dir)
		cfg.BcryptCost = 4
		configs = append(configs, cfg)
	}
	nodes := embedtest.StartAll(t, configs...)
	etcdtest.EnableUsers(t, nodes[0].Client(), "n2")
	nodetest.CloseNodes(t, nodes...)
	alone := embedtest.StartAll(t, forced(configs[0]))[0]
	if back := embedtest.Start(t, configs[1]); !errors.Is(back.Wait(), eventlog.ErrRemoved) {
		t.Errorf("a removed node ends with %v", back.Err())
	}
	nodetest.CloseNodes(t, alone)

	configs[0].Cluster.PeerTLS.AllowedCNs = []string{"n1", "proxied"}
	embedtest.StartAll(t, configs[0])
	for name, admitted := range map[string]bool{"proxied": true, "tenant": false} {
		config := &tls.Config{RootCAs: ca.Pool(), ServerName: "localhost", Certificates: []tls.Certificate{ca.Issue(t, dir, name)}}
		if _, err := askMembers(testaid.Context(t), dir, credentials.NewTLS(config)); (err == nil) != admitted {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestCertificateOfMember: a member's certificates pass when they are renewed, even under
// another name, and none does once the member is removed.
func TestCertificateOfMember(t *testing.T) {
	t.Parallel()
	dir, ca := testaid.ShortDir(t), certtest.New(t)
	first := embedtest.WithPeerTLS(t, embedtest.Config(dir, 1, 1), ca, dir)
	first.BcryptCost = 4
	node := embedtest.StartAll(t, first)[0]
	etcdtest.EnableUsers(t, node.Client())
	root := etcdtest.Connect(t, clientv3.Config{Endpoints: node.Endpoints(), Username: "root", Password: "pw"})
	added, err := root.MemberAddAsLearner(testaid.Context(t), []string{"unixs://" + dir + "/p2"})
	if err != nil {
		t.Fatal(err)
	}
	embedtest.StartAll(t, embedtest.WithPeerTLS(t, embedtest.Joining(dir, 2, 1, 2), ca, dir))

	ctx := testaid.Context(t)
	await := func(conn *grpc.ClientConn, admitted bool) {
		t.Helper()
		for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
			err := callPeer(ctx, conn, "/etcdserverpb.Maintenance/Status")
			if refused := strings.Contains(fmt.Sprint(err), "cannot act as a node"); refused != admitted && ctx.Err() == nil {
				return
			}
		}
		t.Fatalf("want admitted: %v", admitted)
	}
	var conns []*grpc.ClientConn
	var streams []pb.Watch_WatchClient
	for _, name := range []string{"n2", "renamed"} {
		cert := ca.IssueAs(t, dir, "n2", func(c *x509.Certificate) { c.Subject.CommonName, c.DNSNames = name, []string{"localhost"} })
		config := &tls.Config{RootCAs: ca.Pool(), ServerName: "localhost", Certificates: []tls.Certificate{cert}}
		conn, err := grpc.NewClient("unix://"+dir+"/p1", grpc.WithTransportCredentials(credentials.NewTLS(config)))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		await(conn, true)
		stream, err := pb.NewWatchClient(conn).Watch(ctx)
		if err != nil {
			t.Fatal(err)
		}
		conns, streams = append(conns, conn), append(streams, stream)
	}
	if _, err := root.MemberRemove(ctx, added.Member.ID); err != nil {
		t.Fatal(err)
	}
	for i, conn := range conns {
		await(conn, false)
		if _, err := streams[i].Recv(); err == nil || ctx.Err() != nil {
			t.Errorf("a stream outlives its member: %v", err)
		}
	}
}

// TestUnknownLeaderAtGate: a node that was down while the leader was added learns its
// certificate through the members that it knows.
func TestUnknownLeaderAtGate(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir, ca := testaid.ShortDir(t), certtest.New(t)
	configs := embedtest.Configs(dir, 3)
	for i := range configs {
		configs[i] = embedtest.WithPeerTLS(t, configs[i], ca, dir)
		configs[i].BcryptCost = 4
	}
	nodes := embedtest.StartAll(t, configs...)
	etcdtest.EnableUsers(t, nodes[2].Client())
	nodetest.CloseNodes(t, nodes[2])
	ctx := testaid.Context(t)
	retry := func(call func() error) {
		t.Helper()
		testaid.Eventually(t, "the call succeeds", func() bool {
			err := call()
			if err != nil && ctx.Err() != nil {
				t.Fatal(err)
			}
			return err == nil
		})
	}
	var roots []*clientv3.Client
	for _, n := range nodes[:2] {
		roots = append(roots, etcdtest.Connect(t, clientv3.Config{Endpoints: n.Endpoints(), Username: "root", Password: "pw"}))
	}
	var added *clientv3.MemberAddResponse
	retry(func() (err error) {
		added, err = roots[0].MemberAddAsLearner(ctx, []string{"unixs://" + dir + "/p4"})
		return err
	})
	embedtest.StartAll(t, embedtest.WithPeerTLS(t, embedtest.Joining(dir, 4, 1, 2, 3, 4), ca, dir))
	retry(func() error { _, err := roots[0].MemberPromote(ctx, added.Member.ID); return err })
	retry(func() error {
		_, err := roots[0].MoveLeader(ctx, added.Member.ID)
		if err != nil {
			_, err = roots[1].MoveLeader(ctx, added.Member.ID)
		}
		return err
	})
	embedtest.StartAll(t, configs[2])
}

// TestClusterChangesToTLS: nodes that were all stopped continue with TLS, and then
// say so in their peer URLs.
func TestClusterChangesToTLS(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	nodes := embedtest.StartAll(t, embedtest.Configs(dir, 3)...)
	leader, _ := embedtest.Leader(t, nodes...)
	if _, err := leader.Client().Put(ctx, "k", "before"); err != nil {
		t.Fatalf("Put: %v", err)
	}
	etcdtest.AwaitNames(ctx, t, leader.Client(), len(nodes))
	for _, n := range nodes {
		if err := n.Close(); err != nil {
			t.Fatalf("Close: %v", err)
		}
	}
	ca := certtest.New(t)
	ca.Write(t, filepath.Join(dir, "ca.crt"))
	ca.Issue(t, dir, "localhost")
	secure := func(url string) string { return strings.ReplaceAll(url, "unix://", "unixs://") }
	for i := range nodes {
		cfg := embedtest.Config(dir, i+1, 1, 2, 3)
		cfg.Cluster.InitialCluster = secure(cfg.Cluster.InitialCluster)
		cfg.Cluster.PeerTLS = embed.TLS{
			CertFile: filepath.Join(dir, "localhost.crt"), KeyFile: filepath.Join(dir, "localhost.key"), TrustedCAFile: filepath.Join(dir, "ca.crt"),
		}
		nodes[i] = embedtest.Start(t, cfg)
	}
	leader, follower := embedtest.Leader(t, nodes...)
	list, err := follower.Client().MemberList(ctx)
	if err != nil {
		t.Fatalf("MemberList: %v", err)
	}
	for _, m := range list.Members {
		if _, err := leader.Client().MemberUpdate(ctx, m.ID, m.PeerURLs); !errors.Is(err, rpctypes.ErrMemberBadURLs) {
			t.Errorf("MemberUpdate of %s to URLs without TLS: %v", m.Name, err)
		}
		if _, err := leader.Client().MemberUpdate(ctx, m.ID, []string{secure(m.PeerURLs[0])}); err != nil {
			t.Fatalf("MemberUpdate of %s: %v", m.Name, err)
		}
	}
	if got, err := follower.Client().Get(ctx, "k"); err != nil || len(got.Kvs) != 1 {
		t.Errorf("Get: %v, %v", got, err)
	}
	list, err = follower.Client().MemberList(ctx)
	if err != nil {
		t.Fatalf("MemberList: %v", err)
	}
	for _, m := range list.Members {
		if !strings.HasPrefix(m.PeerURLs[0], "unixs://") {
			t.Errorf("%s has %v", m.Name, m.PeerURLs)
		}
	}
	sameHash(ctx, t, nodes)
}

// askMembers asks the first node in dir on its peer port.
func askMembers(ctx context.Context, dir string, creds credentials.TransportCredentials) (members []clusterspec.Member, err error) {
	_, err = raftpeer.Caller{Credentials: creds}.AskCluster(ctx, "unix:"+filepath.Join(dir, "p1"), false, &members)
	return members, err
}
