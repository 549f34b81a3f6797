package clitest

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
)

// Ready is logged when a server has started.
const Ready = "ready to serve client requests"

// Connect returns a client that is closed when the test ends.
func Connect(t *testing.T, endpoint string) *clientv3.Client {
	t.Helper()
	return connect(t, clientv3.Config{Endpoints: []string{endpoint}})
}

func connect(t *testing.T, cfg clientv3.Config) *clientv3.Client {
	t.Helper()
	// By default, gRPC waits a second or more before it connects to a restarted server.
	promptly := grpc.WithConnectParams(grpc.ConnectParams{
		Backoff: backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.2, MaxDelay: time.Second}, MinConnectTimeout: time.Minute,
	})
	cfg.DialOptions = []grpc.DialOption{promptly, grpc.WithChainUnaryInterceptor(abortOnHang(t))}
	return etcdtest.Connect(t, cfg)
}

// abortOnHang limits each call, because etcd's client waits for a missing server forever.
func abortOnHang(t *testing.T) grpc.UnaryClientInterceptor {
	return func(ctx context.Context, method string, in, out any, c *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		overdue := time.AfterFunc(3*time.Minute, func() { testaid.Abort(t, "%s does not answer %s", c.Target(), method) })
		defer overdue.Stop()
		return call(ctx, method, in, out, c, opts...)
	}
}

// LogIn is Connect for a user of AddUsers.
func LogIn(t *testing.T, endpoint, user string) *clientv3.Client {
	t.Helper()
	return connect(t, clientv3.Config{Endpoints: []string{endpoint}, Username: user, Password: "secret"})
}

// Pair is a cluster of two nodes, so that either one alone has no majority. Node 0 also
// accepts certificates, whose names are users.
type Pair struct {
	t     *testing.T
	Dir   string
	nodes [2]*Process
}

// Endpoint returns the client URL of node i.
func (p *Pair) Endpoint(i int) string { return fmt.Sprintf("unix://%s/c%d", p.Dir, i) }

// As returns the flags that reach node 0 with a user's certificate.
func (p *Pair) As(user string) string {
	return fmt.Sprintf(" --from=unixs://%[1]s/localhost --cacert=%[1]s/ca.crt --cert=%[1]s/%[2]s.crt --key=%[1]s/%[2]s.key", p.Dir, user)
}

// Start starts node i without waiting for it.
func (p *Pair) Start(i int) {
	urls := p.Endpoint(i)
	args := []string{
		fmt.Sprint("--name=n", i), fmt.Sprint("--data-dir=d", i), "--advertise-client-urls=" + urls, "--heartbeat-interval=20", "--election-timeout=500",
		fmt.Sprintf("--initial-cluster=n0=unix://%[1]s/p0,n1=unix://%[1]s/p1", p.Dir), "--bcrypt-cost=4",
	}
	if i == 0 {
		urls += ",unixs://" + p.Dir + "/localhost"
		args = append(args, "--cert-file=localhost.crt", "--key-file=localhost.key", "--trusted-ca-file=ca.crt", "--client-cert-auth")
	}
	p.nodes[i] = StartProcess(p.t, p.Dir, nil, append(args, "--listen-client-urls="+urls)...)
}

// Stop shuts node i down.
func (p *Pair) Stop(i int) {
	p.nodes[i].Signal(syscall.SIGTERM)
	p.nodes[i].Ends()
}

// Crash kills node i, and waits until it is ready again.
func (p *Pair) Crash(i int) {
	p.nodes[i].Signal(syscall.SIGKILL)
	p.nodes[i].Ends()
	p.Start(i)
	p.nodes[i].Says(Ready)
}

// StartPair returns when both nodes are ready.
func StartPair(t *testing.T) *Pair {
	p := &Pair{t: t, Dir: testaid.ShortDir(t)}
	ca := certtest.New(t)
	ca.Write(t, filepath.Join(p.Dir, "ca.crt"))
	for _, name := range []string{"localhost", "root", "app"} {
		ca.Issue(t, p.Dir, name)
	}
	p.Start(0)
	p.Start(1)
	for _, node := range p.nodes {
		node.Says(Ready)
	}
	return p
}

// Server is a server that status asks.
type Server struct {
	*Process
	Dir, Endpoint string
	Status        string // the command
}

// Restart starts the server with other flags.
func (w *Server) Restart(t *testing.T, args ...string) {
	if w.Process != nil {
		w.Stop(syscall.SIGTERM)
	}
	var env []string
	flags := []string{"--data-dir=data", "--bcrypt-cost=4", "--listen-client-urls=" + w.Endpoint}
	for _, arg := range args {
		if url, ok := strings.CutPrefix(arg, "--datastore="); ok { // the status would warn of a password in a flag
			env = append(env, "KEELSON_DATASTORE="+url)
		} else {
			flags = append(flags, arg)
		}
	}
	w.Process = StartProcess(t, w.Dir, env, flags...)
	w.Says(Ready)
}

// Stop sends sig, and waits for the exit.
func (w *Server) Stop(sig syscall.Signal) {
	w.Signal(sig)
	w.Ends()
	w.Process = nil
}

// NewServer returns when the server is ready.
func NewServer(t *testing.T, args ...string) *Server {
	dir := testaid.ShortDir(t)
	w := &Server{Dir: dir, Endpoint: "unix://" + dir + "/k.sock"}
	w.Status = "status --endpoints=" + w.Endpoint
	w.Restart(t, args...)
	return w
}
