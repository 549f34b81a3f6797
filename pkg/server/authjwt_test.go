package server

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// TestJWTAfterLeak: a JWT keeps its admin rights through unrelated changes, but not once its
// user is added again or has a new password.
func TestJWTAfterLeak(t *testing.T) {
	key := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(key, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	m := startMember(t, memberOptions{config: func(c *Config) {
		c.Auth = AuthConfig{Tokens: "jwt,sign-method=HS256,priv-key=" + key, BcryptCost: 4}
	}})
	root, leaked := m.withUsers(t)
	do := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check := func(when string, token context.Context, want error) {
		t.Helper()
		_, self := m.auth.UserGet(token, &pb.AuthUserGetRequest{Name: "u"})
		_, password := m.auth.UserChangePassword(token, &pb.AuthUserChangePasswordRequest{Name: "other", Password: "x"})
		_, lease := m.lease.LeaseTimeToLive(token, &pb.LeaseTimeToLiveRequest{ID: 7, Keys: true})
		_, list := m.lease.LeaseLeases(token, &pb.LeaseLeasesRequest{})
		stream, snapshot := pb.NewMaintenanceClient(m.conn).Snapshot(token, &pb.SnapshotRequest{})
		if snapshot == nil {
			_, snapshot = stream.Recv()
		}
		for call, err := range map[string]error{"user get": self, "passwd": password, "lease keys": lease, "lease list": list, "snapshot": snapshot} {
			if !errors.Is(err, want) {
				t.Errorf("%s, %s: %v, want %v", when, call, err, want)
			}
		}
	}
	do(m.auth.UserAdd(root, &pb.AuthUserAddRequest{Name: "other", Password: "o"}))
	do(m.auth.UserGrantRole(root, &pb.AuthUserGrantRoleRequest{User: "u", Role: "root"}))
	check("after unrelated changes", leaked, nil)

	do(m.auth.UserDelete(root, &pb.AuthUserDeleteRequest{Name: "u"}))
	if _, err := m.lease.LeaseGrant(leaked, &pb.LeaseGrantRequest{TTL: 60}); !errors.Is(err, rpctypes.ErrGRPCAuthOldRevision) {
		t.Errorf("a deleted user grants a lease: %v", err)
	}
	do(m.auth.UserAdd(root, &pb.AuthUserAddRequest{Name: "u", Password: "new"}))
	do(m.auth.UserGrantRole(root, &pb.AuthUserGrantRoleRequest{User: "u", Role: "root"}))
	check("after the user was added again", leaked, rpctypes.ErrGRPCAuthOldRevision)

	fresh := m.login(t, "u", "new")
	check("after a new login", fresh, nil)
	do(m.auth.UserChangePassword(root, &pb.AuthUserChangePasswordRequest{Name: "u", Password: "newer"}))
	check("after a new password", fresh, rpctypes.ErrGRPCAuthOldRevision)
}

// TestWatchEmptyKey: the empty key means the first key, also for the check of rights.
func TestWatchEmptyKey(t *testing.T) {
	m := startMember(t, memberOptions{})
	root, user := m.withUsers(t)
	all := &authpb.Permission{PermType: authpb.Permission_READ, Key: []byte{0}, RangeEnd: []byte{0}}
	if _, err := m.auth.RoleGrantPermission(root, &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: all}); err != nil {
		t.Fatal(err)
	}
	stream, err := pb.NewWatchClient(m.conn).Watch(user)
	if err != nil {
		t.Fatal(err)
	}
	for _, end := range []string{"\x00", "b", ""} {
		if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{RangeEnd: []byte(end)}}}); err != nil {
			t.Fatal(err)
		}
		if resp, err := stream.Recv(); err != nil || !resp.Created || resp.Canceled {
			t.Errorf("up to %q: %v, %v", end, resp, err)
		}
	}
}

// TestJWTOfOtherData: after a restore or a reset, a token does not work for a later user of its
// name, whether the auth revision is below the token's, equal to it, or above it.
func TestJWTOfOtherData(t *testing.T) {
	key := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(key, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	opt := memberOptions{config: func(c *Config) {
		c.Auth = AuthConfig{Tokens: "jwt,sign-method=HS256,priv-key=" + key, BcryptCost: 4}
	}}
	addRole := func(m *member, root context.Context, name string) {
		t.Helper()
		if _, err := m.auth.RoleAdd(root, &pb.AuthRoleAddRequest{Name: name}); err != nil {
			t.Fatal(err)
		}
	}
	before, after := startMember(t, opt), startMember(t, opt)
	root, _ := before.withUsers(t)
	addRole(before, root, "later")
	if _, err := before.auth.UserChangePassword(root, &pb.AuthUserChangePasswordRequest{Name: "root", Password: "old"}); err != nil {
		t.Fatal(err)
	}
	old := before.login(t, "root", "old")
	root, _ = after.withUsers(t)
	for _, role := range []string{"a", "b", "c", "d"} {
		_, admin := after.auth.UserList(old, &pb.AuthUserListRequest{})
		_, write := pb.NewKVClient(after.conn).Put(old, &pb.PutRequest{Key: []byte("k")})
		if !errors.Is(admin, rpctypes.ErrGRPCInvalidAuthToken) || !errors.Is(write, rpctypes.ErrGRPCInvalidAuthToken) {
			t.Errorf("before role %s: %v, %v", role, admin, write)
		}
		addRole(after, root, role)
	}
}
