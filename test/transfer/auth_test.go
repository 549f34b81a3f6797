package transfer

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestAuth: users, passwords and roles move from an etcd to keelson, on to a running etcd
// and, by a snapshot, to a third one.
func TestAuth(t *testing.T) {
	tier.Full(t)
	first := harness.StartServer(t, harness.Etcd)
	c := connect(t, first.Endpoint)
	fillEtcd(t, c, 4)
	want := all(t, c)
	enableAuth(t, c)
	t.Setenv("ETCDCTL_PASSWORD", "secret")
	root, reader := []string{"--user", "root"}, []string{"--user", "reader"}
	run := func(user []string, args ...string) string {
		t.Helper()
		return keelson(t, append(args, user...)...)
	}
	refused := func(user []string, said string, args ...string) {
		t.Helper()
		fails(t, said, append(args, user...)...)
	}
	refused(nil, "user name is empty", "import", "--dry-run", "--from", first.Endpoint)
	refused([]string{"--user", "root:other"}, "authentication failed", "import", "--dry-run", "--from", first.Endpoint)
	refused(reader, "permission denied", "import", "--dry-run", "--from", first.Endpoint)
	refused(root, "--without-auth", "import", "--dry-run", "--no-snapshot", "--from", first.Endpoint)

	s := startKeelson(t, func(dir string) {
		if out := run(root, "import", "--from", first.Endpoint, "--to", dir); !strings.Contains(out, "2 users, 2 roles") {
			t.Errorf("imported: %s", out)
		}
		run(root, "verify", first.Endpoint, dir)
	})
	protects(t, s.Endpoint, want)

	second := harness.StartServer(t, harness.Etcd)
	run(root, "export", "--from", s.Endpoint, "--to", second.Endpoint)
	protects(t, second.Endpoint, "")
	run([]string{"--user", "root", "--to-user", "root:secret"}, "verify", "--values", s.Endpoint, second.Endpoint)
	run([]string{"--user", "root", "--to-user", "root:secret"}, "export", "--from", s.Endpoint, "--to", second.Endpoint, "--existing")
	_, err := clientOf(t, second.Endpoint, "root").UserDelete(t.Context(), "reader")
	testaid.Must(t, err)
	refused([]string{"--user", "root", "--to-user", "root:secret"}, "which differ from", "export", "--from", s.Endpoint, "--to", second.Endpoint, "--existing")

	file := filepath.Join(t.TempDir(), "snapshot.db")
	run(root, "snapshot", "save", file, "--endpoints", s.Endpoint)
	protects(t, restoreEtcd(t, file).Endpoint, want)
}

// TestWithoutAuth: protected data becomes open only with an explicit flag.
func TestWithoutAuth(t *testing.T) {
	tier.Full(t)
	first := harness.StartServer(t, harness.Etcd)
	c := connect(t, first.Endpoint)
	fillEtcd(t, c, 4)
	want := all(t, c)
	enableAuth(t, c)
	t.Setenv("ETCDCTL_PASSWORD", "secret")
	file := filepath.Join(t.TempDir(), "snapshot.db")
	keelson(t, "snapshot", "save", file, "--endpoints", first.Endpoint, "--user", "root")
	for _, args := range [][]string{
		{"import", "--from", first.Endpoint, "--user", "root"},
		{"import", "--from", first.Endpoint, "--user", "reader", "--no-snapshot"},
		{"import", "--from", file},
		{"snapshot", "restore", file},
	} {
		s := startKeelson(t, func(dir string) {
			to := "--to"
			if args[0] == "snapshot" {
				to = "--data-dir"
			}
			keelson(t, append(args, "--without-auth", to, dir)...)
			keelson(t, "verify", "--without-auth", "--values", file, dir)
			if out, err := tryKeelson(t, nil, "verify", "--values", file, dir); err == nil || !strings.Contains(out, `user "reader": only in the first`) {
				t.Errorf("verify: %v, %s", err, out)
			}
		})
		if got := all(t, connect(t, s.Endpoint)); got != want {
			t.Errorf("%q: keelson has\n%swant\n%s", args, got, want)
		}
	}
}

// protects checks that a server accepts the users of enableAuth with their passwords and,
// if want is set, that it has these keys.
func protects(t *testing.T, endpoint, want string) {
	t.Helper()
	if _, err := connect(t, endpoint).Get(t.Context(), "a"); !errors.Is(err, rpctypes.ErrUserEmpty) {
		t.Errorf("without a user: %v", err)
	}
	if got := all(t, clientOf(t, endpoint, "root")); want != "" && got != want {
		t.Errorf("there is\n%swant\n%s", got, want)
	}
	r := clientOf(t, endpoint, "reader")
	if _, err := r.Get(t.Context(), "\x00", clientv3.WithFromKey()); err != nil {
		t.Errorf("reader: %v", err)
	}
	if _, err := r.Put(t.Context(), "a", "1"); !errors.Is(err, rpctypes.ErrPermissionDenied) {
		t.Errorf("reader writes: %v", err)
	}
}

func clientOf(t *testing.T, endpoint, user string) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Logger: zap.NewNop(), Username: user, Password: "secret"})
	testaid.Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// enableAuth creates only the users root, who may do everything, and reader.
func enableAuth(t *testing.T, c *clientv3.Client) {
	t.Helper()
	ctx := t.Context()
	for _, name := range []string{"root", "reader"} {
		_, err := c.RoleAdd(ctx, name)
		if err != nil && !strings.Contains(err.Error(), "already exists") {
			t.Fatal(err)
		}
		_, err = c.UserAdd(ctx, name, "secret")
		testaid.Must(t, err)
		_, err = c.UserGrantRole(ctx, name, name)
		testaid.Must(t, err)
	}
	_, err := c.RoleGrantPermission(ctx, "reader", "\x00", "\x00", clientv3.PermissionType(clientv3.PermRead))
	testaid.Must(t, err)
	_, err = c.AuthEnable(ctx)
	testaid.Must(t, err)
}
