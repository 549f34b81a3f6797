package clitest

import (
	"context"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/keelson-io/keelson/internal/testaid"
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
