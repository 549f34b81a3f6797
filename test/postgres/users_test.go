package postgres

import (
	"errors"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/metadata"

	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestUsers changes permissions through one instance, and asks another one at once. Both
// accept the same token.
func TestUsers(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c := startCluster(t, 2)
	ctx := t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	as := func(i *instance, user string) *clientv3.Client {
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{i.Endpoint}, Logger: zap.NewNop(), Username: user, Password: "secret"})
		must(nil, err)
		t.Cleanup(func() { _ = client.Close() })
		return client
	}
	begin := c.instances[0].client(t)
	for _, name := range []string{"root", "u"} {
		must(begin.UserAdd(ctx, name, "secret"))
		must(begin.RoleAdd(ctx, name))
		must(begin.UserGrantRole(ctx, name, name))
	}
	must(begin.AuthEnable(ctx))
	both := clientv3.PermissionType(clientv3.PermReadWrite)
	for i := range 20 {
		root, user := as(c.instances[i%2], "root"), as(c.instances[(i+1)%2], "u")
		if _, err := user.Put(ctx, "a", ""); !errors.Is(err, rpctypes.ErrPermissionDenied) {
			t.Fatalf("round %d: before the right is granted: %v", i, err)
		}
		must(root.RoleGrantPermission(ctx, "u", "a", "b", both))
		must(user.Put(ctx, "a", ""))
		must(root.RoleRevokePermission(ctx, "u", "a", "b"))
		if _, err := user.Get(ctx, "a"); !errors.Is(err, rpctypes.ErrPermissionDenied) {
			t.Fatalf("round %d: after it was revoked: %v", i, err)
		}
	}

	// The token of one instance is valid on the other.
	login, err := as(c.instances[0], "root").Authenticate(ctx, "root", "secret")
	must(nil, err)
	sent := metadata.AppendToOutgoingContext(ctx, "token", login.Token)
	must(c.instances[1].client(t).Get(sent, "a"))
}
