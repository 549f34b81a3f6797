package hostile

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// attempts is how often a tenant sends a request until it is answered: on a busy machine
// it may time out.
const attempts = 5

// TestTenants has a hundred tenants with a certificate, a role and a prefix each. One of
// them takes as much as it can of everything; every request of the others must be
// answered. The server has little memory, so that a small client can ask for all of it.
func TestTenants(t *testing.T) {
	tier.Full(t)
	const tenants = 100
	names := make([]string, tenants)
	for i := range names {
		names[i] = fmt.Sprintf("tenant%02d", i)
	}
	dir, address := t.TempDir(), harness.FreeAddress(t)
	pki := harness.NewPKI(t, dir, names...)
	args := []string{
		"--listen-client-urls=unix://client.sock,https://" + address, "--advertise-client-urls=https://" + address,
		"--cert-file=" + pki.ServerCert, "--key-file=" + pki.ServerKey, "--trusted-ca-file=" + pki.CA, "--client-cert-auth",
	}
	if backend() == harness.Keelson { // etcd does not have these flags
		args = append(args, "--memory-bytes=201326592", "--quota-user-bytes=268435456")
	}
	s := start(t, args...)
	admin := s.client(t)
	enableTenants(t, admin, names)

	secure := func(name string) *tls.Config { return clientTLS(t, pki, dir, name) }
	ctx, stop := context.WithCancel(patient(t))
	g := &greedy{ctx: ctx, name: names[0]}
	for i := range g.conns {
		conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(credentials.NewTLS(secure(g.name))),
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<31-1)))
		testaid.Must(t, err)
		g.conns[i] = conn
	}
	g.start(t)
	err := parallel(tenants-1, func(i int) (err error) {
		defer func() {
			if err != nil {
				stop() // the others can stop
			}
		}()
		name := names[i+1]
		c, err := clientv3.New(clientv3.Config{Endpoints: []string{"https://" + address}, TLS: secure(name), Logger: zap.NewNop()})
		if err != nil {
			return err
		}
		defer func() { _ = c.Close() }()
		for round := range scaled(t, 3) {
			if err := tenantRound(ctx, c, "/"+name+"/"); err != nil {
				return fmt.Errorf("%s, round %d: %w", name, round, err)
			}
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	for range 3 { // others log in while passwords are being guessed
		testaid.Must(t, answered(ctx, func(ctx context.Context) error {
			_, err := admin.Authenticate(ctx, "root", "secret")
			return err
		}))
	}
	for _, load := range g.loads { // on a fast machine, some loads may not have had an answer yet
		for !load.held && load.done.Load() == 0 && ctx.Err() == nil {
			time.Sleep(10 * time.Millisecond)
		}
	}
	stop()
	g.running.Wait()
	t.Logf("the greedy one: %s", g)
	for _, load := range g.loads {
		if load.done.Load() == 0 {
			t.Errorf("none of the greedy one's %s was answered: the load is none", load.name)
		}
	}
	select {
	case <-s.Done():
		t.Fatalf("the server has ended:\n%s", s.LogTail(20))
	default:
	}
}

// enableTenants adds root and a user with a role and a prefix for each name.
func enableTenants(t *testing.T, c *clientv3.Client, names []string) {
	t.Helper()
	ctx := patient(t)
	check := func(_ any, err error) {
		t.Helper()
		testaid.Must(t, err)
	}
	check(c.UserAdd(ctx, "root", "secret"))
	check(c.UserGrantRole(ctx, "root", "root"))
	for _, name := range names {
		check(c.UserAddWithOptions(ctx, name, "", &clientv3.UserAddOptions{NoPassword: true}))
		check(c.RoleAdd(ctx, name))
		check(c.RoleGrantPermission(ctx, name, "/"+name+"/", clientv3.GetPrefixRangeEnd("/"+name+"/"), clientv3.PermissionType(clientv3.PermReadWrite)))
		check(c.UserGrantRole(ctx, name, name))
	}
	check(c.AuthEnable(ctx))
}

func clientTLS(t *testing.T, pki harness.PKI, dir, name string) *tls.Config {
	ca, err := os.ReadFile(pki.CA)
	if err != nil {
		t.Error(err)
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(ca)
	certificate, err := tls.LoadX509KeyPair(filepath.Join(dir, name+".crt"), filepath.Join(dir, name+".key"))
	if err != nil {
		t.Error(err)
	}
	return &tls.Config{RootCAs: pool, Certificates: []tls.Certificate{certificate}, MinVersion: tls.VersionTLS12}
}

// answered sends a request until it is answered, at most attempts times.
func answered(ctx context.Context, send func(context.Context) error) error {
	var err error
	for range attempts {
		if err = send(ctx); !errors.Is(err, rpctypes.ErrTimeout) {
			return err
		}
	}
	return fmt.Errorf("after %d attempts: %w", attempts, err)
}

// tenantRound sends what a kube-apiserver sends: a watch, writes, reads and a lease.
func tenantRound(ctx context.Context, c *clientv3.Client, prefix string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	key, value := prefix+"key", strings.Repeat("v", 1000)
	events := c.Watch(clientv3.WithRequireLeader(ctx), prefix, clientv3.WithPrefix(), clientv3.WithRev(1), clientv3.WithCreatedNotify())
	if created := <-events; created.Err() != nil || !created.Created {
		return fmt.Errorf("watch: %v, %w", created, created.Err())
	}
	for what, send := range map[string]func(context.Context) error{
		"put": func(ctx context.Context) error {
			_, err := c.Put(ctx, key, value)
			return err
		},
		"txn": func(ctx context.Context) error {
			_, err := c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", 0)).Then(clientv3.OpPut(key, value)).Else(clientv3.OpGet(key)).Commit()
			return err
		},
		"list": func(ctx context.Context) error {
			_, err := c.Get(ctx, prefix, clientv3.WithPrefix())
			return err
		},
		"lease": func(ctx context.Context) error {
			lease, err := c.Grant(ctx, 600)
			if err == nil {
				_, err = c.KeepAliveOnce(ctx, lease.ID)
			}
			return err
		},
	} {
		if err := answered(ctx, send); err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
	}
	if event := <-events; event.Err() != nil || len(event.Events) == 0 {
		return fmt.Errorf("event: %v, %w", event, event.Err())
	}
	return nil
}

// greedy is a tenant that requests everything at once, repeatedly.
type greedy struct {
	ctx     context.Context
	name    string
	conns   [8]*grpc.ClientConn
	running sync.WaitGroup
	loads   []*greed
}

// greed is one kind of load.
type greed struct {
	name string
	held bool         // its requests last until the end, and only count then
	done atomic.Int64 // answered requests
}

func (g *greedy) String() string {
	var said []string
	for _, load := range g.loads {
		said = append(said, fmt.Sprintf("%d %s", load.done.Load(), load.name))
	}
	return strings.Join(said, ", ")
}

// load starts n goroutines that send until the end, whatever the answers are.
func (g *greedy) load(name string, n int, send func(i int, conn *grpc.ClientConn) error) *greed {
	load := &greed{name: name}
	g.loads = append(g.loads, load)
	for i := range n {
		g.running.Go(func() {
			for g.ctx.Err() == nil {
				err := send(i, g.conns[i%len(g.conns)])
				if err == nil {
					load.done.Add(1)
				} else {
					time.Sleep(10 * time.Millisecond) // the test is not about the client's share of the processors
				}
			}
		})
	}
	return load
}

func (g *greedy) start(t *testing.T) {
	t.Helper()
	prefix := []byte("/" + g.name + "/")
	end := []byte(clientv3.GetPrefixRangeEnd(string(prefix)))
	key := func(kind string, i int) []byte { return fmt.Appendf(nil, "%s%s/%05d", prefix, kind, i) }
	kv := pb.NewKVClient(g.conns[0])
	const keys, perTxn = 20_000, 100
	for i := 0; i < keys; i += perTxn {
		txn := &pb.TxnRequest{}
		for j := range perTxn {
			txn.Success = append(txn.Success, opPut(key("small", i+j), nil))
		}
		_, err := kv.Txn(g.ctx, txn)
		testaid.Must(t, err)
	}

	large := make([]byte, 1<<20)
	g.load("large writes", 20, func(i int, conn *grpc.ClientConn) error {
		_, err := pb.NewKVClient(conn).Put(g.ctx, &pb.PutRequest{Key: key("large", i%50), Value: large})
		return err
	})
	g.load("writes of 60 KiB", 300, func(i int, conn *grpc.ClientConn) error {
		_, err := pb.NewKVClient(conn).Put(g.ctx, &pb.PutRequest{Key: key("medium", i%50), Value: large[:60<<10]})
		return err
	})
	long := &pb.TxnRequest{Success: []*pb.RequestOp{opPut(key("long", 0), nil)}}
	for range 100 {
		long.Compare = append(long.Compare, &pb.Compare{Key: key("small", 0), RangeEnd: key("small", keys), Target: pb.Compare_LEASE, TargetUnion: &pb.Compare_Lease{}})
	}
	g.load("long transactions", 50, func(_ int, conn *grpc.ClientConn) error {
		_, err := pb.NewKVClient(conn).Txn(g.ctx, long)
		return err
	})
	lists := g.load("lists that it does not read", 20, func(_ int, conn *grpc.ClientConn) error {
		stream, err := conn.NewStream(g.ctx, &grpc.StreamDesc{ServerStreams: true}, pb.KV_Range_FullMethodName)
		if err == nil {
			err = errors.Join(stream.SendMsg(&pb.RangeRequest{Key: prefix, RangeEnd: end}), stream.CloseSend())
		}
		if err == nil {
			<-g.ctx.Done()
		}
		return err
	})
	lists.held = true
	watches := g.load("watch streams that it does not read", 20, func(_ int, conn *grpc.ClientConn) error {
		stream, err := pb.NewWatchClient(conn).Watch(g.ctx)
		for i := 0; i < 10 && err == nil; i++ {
			err = stream.Send(create(&pb.WatchCreateRequest{Key: prefix, RangeEnd: end, PrevKv: true, StartRevision: 1}))
		}
		if err == nil {
			<-g.ctx.Done()
		}
		return err
	})
	watches.held = true
	g.load("leases", 20, func(_ int, conn *grpc.ClientConn) error {
		_, err := pb.NewLeaseClient(conn).LeaseGrant(g.ctx, &pb.LeaseGrantRequest{TTL: 10})
		return err
	})
	g.load("wrong passwords", 50, func(i int, conn *grpc.ClientConn) error {
		_, err := pb.NewAuthClient(conn).Authenticate(g.ctx, &pb.AuthenticateRequest{Name: fmt.Sprint("nobody", i, time.Now().UnixNano()), Password: "wrong"})
		if errors.Is(rpctypes.Error(err), rpctypes.ErrAuthFailed) {
			return nil
		}
		return err
	})
}
