package tenant

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/embed"
)

// host is a server with authentication, and a client of root.
type host struct {
	Server
	t *testing.T
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newHost(t *testing.T) host { return newHostWithQuota(t, 0) }

func newHostWithQuota(t *testing.T, quota int64) host {
	dir := must(os.MkdirTemp("", "kt"))
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	s := must(embed.Start(context.WithoutCancel(t.Context()), embed.Config{
		Datastore: "memory", ListenClientURLs: []string{"unix://" + filepath.Join(dir, "s")}, BcryptCost: 4, Logger: testaid.NoLog(),
		QuotaBackendBytes: quota,
	}))
	t.Cleanup(func() { _ = s.Close() })
	open := connect(t, s.Endpoints(), "")
	must(open.UserAdd(t.Context(), "root", "x"))
	must(open.UserGrantRole(t.Context(), "root", "root"))
	must(open.AuthEnable(t.Context()))
	return host{Server{connect(t, s.Endpoints(), "root")}, t}
}

func connect(t *testing.T, endpoints []string, user string, options ...grpc.DialOption) *clientv3.Client {
	config := clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop(), DialTimeout: 3 * time.Minute, DialOptions: options}
	if user != "" {
		config.Username, config.Password = user, "x"
	}
	c := must(clientv3.New(config))
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// login returns a client of a user, and adds the user with a password if it is missing.
func (h host) login(name string) *clientv3.Client {
	_, _ = h.UserAdd(h.t.Context(), name, "x")
	return connect(h.t, h.Endpoints(), name)
}

// add creates a tenant with keys, given as key=value below its prefix, and returns its client.
func (h host) add(name string, pairs ...string) *clientv3.Client {
	c := h.login(name)
	must(h.Create(h.t.Context(), name, CreateOptions{}))
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		must(c.Put(h.t.Context(), "/"+name+"/"+key, value))
	}
	return c
}

func (h host) backup(name string) snapshot.Source {
	src := must(h.Backup(h.t.Context(), name, snapshot.Aside{}))
	h.t.Cleanup(func() { _ = src.Close() })
	return src
}

// dump returns the keys of a tenant as add takes them.
func (h host) dump(name string) string {
	prefix := "/" + name + "/"
	return text(prefix, must(h.Get(h.t.Context(), prefix, clientv3.WithPrefix())).Kvs)
}

func text(prefix string, kvs []*mvccpb.KeyValue) string {
	var pairs []string
	for _, kv := range kvs {
		pairs = append(pairs, strings.TrimPrefix(string(kv.Key), prefix)+"="+string(kv.Value))
	}
	return strings.Join(pairs, " ")
}

// enter stands for a command that was killed in a state.
func (h host) enter(ctx context.Context, t *Tenant, state, id string, to access) error {
	return (&locked{Server: h.Server}).enter(ctx, t, state, id, to)
}

// state returns the state of a tenant, or "none".
func (h host) state(name string) string {
	t, err := h.get(h.t.Context(), name)
	if errors.Is(err, ErrNotFound) {
		return "none"
	}
	return must(t, err).State()
}

// dying returns a client of root whose requests fail once left changes have reached a server.
// The answer to the last one is lost. Only the lock is released, in place of its expiry.
func (h host) dying(left *atomic.Int64) Server {
	killed := status.Error(codes.Aborted, "killed")
	intercept := func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		name := method[strings.LastIndex(method, "/")+1:]
		if slices.Contains(strings.Fields("Authenticate LeaseGrant LeaseRevoke Range RoleGet RoleList UserGet UserList AuthStatus Status"), name) {
			return invoke(ctx, method, req, reply, conn, opts...)
		}
		n := left.Add(-1)
		if n < 0 {
			return killed
		}
		if err := invoke(ctx, method, req, reply, conn, opts...); err != nil || n > 0 {
			return err
		}
		return killed
	}
	return Server{connect(h.t, h.Endpoints(), "root", grpc.WithChainUnaryInterceptor(intercept))}
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

// errOf drops a result.
func errOf[T any](_ T, err error) error { return err }

func refused(t *testing.T, err error, said string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), said) {
		t.Fatalf("got %v, want an error with %q", err, said)
	}
}
