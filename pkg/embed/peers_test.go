package embed

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/listen/certtest"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// withPeerTLS gives the node of cfg a certificate of ca, whose common name is the node's name.
func withPeerTLS(t *testing.T, cfg Config, ca *certtest.Authority, dir string) Config {
	t.Helper()
	ca.Write(t, filepath.Join(dir, "peer-ca.crt"))
	ca.IssueAs(t, dir, cfg.Name, func(c *x509.Certificate) { c.DNSNames = []string{"localhost"} })
	cfg.Cluster.InitialCluster = strings.ReplaceAll(cfg.Cluster.InitialCluster, "unix://", "unixs://")
	cfg.Cluster.PeerTLS = TLS{
		CertFile: filepath.Join(dir, cfg.Name+".crt"), KeyFile: filepath.Join(dir, cfg.Name+".key"), TrustedCAFile: filepath.Join(dir, "peer-ca.crt"),
	}
	return cfg
}

// enableUsers adds root, with the password pw, and these users, and enables them.
func enableUsers(t *testing.T, c *clientv3.Client, users ...string) {
	t.Helper()
	var errs []error
	for _, user := range append(users, "root") {
		_, err := c.UserAdd(timeout(t), user, "pw")
		errs = append(errs, err)
	}
	_, granted := c.UserGrantRole(timeout(t), "root", "root")
	_, enabled := c.AuthEnable(timeout(t))
	if err := errors.Join(append(errs, granted, enabled)...); err != nil {
		t.Fatal(err)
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
	dir, ca := shortDir(t), certtest.New(t)
	configs := configsOf(dir)
	for i := range configs {
		configs[i] = withPeerTLS(t, configs[i], ca, dir)
		configs[i].BcryptCost = 4
	}
	nodes := readyNodes(t, configs...)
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
	ctx := timeout(t)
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
	enableUsers(t, nodes[0].client, "tenant", "n1", "n2", "n3")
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

	closeNodes(t, nodes...)
	for _, n := range readyNodes(t, configs...) {
		n.client = connect(t, clientv3.Config{Endpoints: n.Endpoints(), Username: "root", Password: "pw"})
		n.write(t, "k")
		defer closeNodes(t, n)
	}
}

// TestRemovedNodeAtGate: a removed node's certificate fits no member, and the node must still
// learn that it was removed. With the advised flag, named nodes pass whatever their addresses.
func TestRemovedNodeAtGate(t *testing.T) {
	t.Parallel()
	dir, ca := shortDir(t), certtest.New(t)
	var configs []Config
	for i := 1; i <= 2; i++ {
		cfg := withPeerTLS(t, nodeConfig(dir, i, ClusterStateNew, 1, 2), ca, dir)
		cfg.BcryptCost = 4
		configs = append(configs, cfg)
	}
	nodes := readyNodes(t, configs...)
	enableUsers(t, nodes[0].client, "n2")
	closeNodes(t, nodes...)
	alone := readyNodes(t, forced(configs[0]))[0]
	if back, _ := start(t, configs[1]); !errors.Is(back.Wait(), raftlog.ErrRemoved) {
		t.Errorf("a removed node ends with %v", back.Err())
	}
	closeNodes(t, alone)

	configs[0].Cluster.PeerTLS.AllowedCNs = []string{"n1", "proxied"}
	readyNodes(t, configs[0])
	for name, admitted := range map[string]bool{"proxied": true, "tenant": false} {
		config := &tls.Config{RootCAs: ca.Pool(), ServerName: "localhost", Certificates: []tls.Certificate{ca.Issue(t, dir, name)}}
		if _, _, err := raftlog.AskCluster(timeout(t), "unix:"+dir+"/p1", credentials.NewTLS(config), false); (err == nil) != admitted {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestCertificateOfMember: a member's certificates pass when they are renewed, even under
// another name, and none does once the member is removed.
func TestCertificateOfMember(t *testing.T) {
	t.Parallel()
	dir, ca := shortDir(t), certtest.New(t)
	first := withPeerTLS(t, nodeConfig(dir, 1, ClusterStateNew, 1), ca, dir)
	first.BcryptCost = 4
	node := readyNodes(t, first)[0]
	enableUsers(t, node.client)
	root := connect(t, clientv3.Config{Endpoints: node.Endpoints(), Username: "root", Password: "pw"})
	added, err := root.MemberAddAsLearner(timeout(t), []string{"unixs://" + dir + "/p2"})
	if err != nil {
		t.Fatal(err)
	}
	readyNodes(t, withPeerTLS(t, nodeConfig(dir, 2, ClusterStateExisting, 1, 2), ca, dir))

	ctx := timeout(t)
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
	t.Parallel()
	dir, ca := shortDir(t), certtest.New(t)
	configs := configsOf(dir)
	for i := range configs {
		configs[i] = withPeerTLS(t, configs[i], ca, dir)
		configs[i].BcryptCost = 4
	}
	nodes := readyNodes(t, configs...)
	enableUsers(t, nodes[2].client)
	closeNodes(t, nodes[2])
	ctx := timeout(t)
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
		roots = append(roots, connect(t, clientv3.Config{Endpoints: n.Endpoints(), Username: "root", Password: "pw"}))
	}
	var added *clientv3.MemberAddResponse
	retry(func() (err error) {
		added, err = roots[0].MemberAddAsLearner(ctx, []string{"unixs://" + dir + "/p4"})
		return err
	})
	readyNodes(t, withPeerTLS(t, nodeConfig(dir, 4, ClusterStateExisting, 1, 2, 3, 4), ca, dir))
	retry(func() error { _, err := roots[0].MemberPromote(ctx, added.Member.ID); return err })
	retry(func() error {
		_, err := roots[0].MoveLeader(ctx, added.Member.ID)
		if err != nil {
			_, err = roots[1].MoveLeader(ctx, added.Member.ID)
		}
		return err
	})
	readyNodes(t, configs[2])
}

// TestPeerWarnings: each setting that lets clients get around their rights is warned of when
// users are enabled later, and the advised ones are not.
func TestPeerWarnings(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{"http": "whoever reaches", "one CA": "also signs clients", "two CAs": "", "named nodes": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, ca := shortDir(t), certtest.New(t)
			cfg := withPeerTLS(t, nodeConfig(dir, 1, ClusterStateNew, 1), ca, dir)
			switch name {
			case "http":
				cfg.Cluster.InitialCluster, cfg.Cluster.PeerTLS = "n1=http://127.0.0.1:0", TLS{}
			case "two CAs":
				ca = certtest.Named(t, "clients")
			case "named nodes":
				cfg.Cluster.PeerTLS.AllowedCNs = []string{"n1"}
			}
			ca.Write(t, filepath.Join(dir, "ca.crt"))
			ca.Issue(t, dir, "server")
			cfg.TLS = TLS{CertFile: filepath.Join(dir, "server.crt"), KeyFile: filepath.Join(dir, "server.key"), TrustedCAFile: filepath.Join(dir, "ca.crt")}
			cfg.ListenClientURLs, cfg.BcryptCost = append(cfg.ListenClientURLs, fmt.Sprintf("unixs://%s/secure", dir)), 4
			s, hook := start(t, cfg)
			awaitReady(t, s)
			if want == "" {
				if warning := s.peerWarning(); warning != "" {
					t.Error(warning)
				}
				return
			}
			enableUsers(t, connect(t, clientv3.Config{Endpoints: []string{s.Endpoint()}}))
			awaitLine(t, hook, want)
		})
	}
}
