package cmd

import (
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// TestTenantWarnings: restore names the users who regain access, and list names the tenants that it leaves out.
func TestTenantWarnings(t *testing.T) {
	t.Parallel()
	p := startPair(t)
	addUsers(t, connect(t, p.endpoint(0)))
	root, err := clientv3.New(clientv3.Config{Endpoints: []string{p.endpoint(0)}, Username: "root", Password: "secret"})
	must(t, err)
	defer root.Close()
	as, file := " --user=root:secret --endpoints="+p.endpoint(0), filepath.Join(t.TempDir(), "shop.db")
	quiet := func(command, want string) {
		t.Helper()
		if out := prints(t, exitOK, command+as, want); strings.Contains(out, "warning: the ") {
			t.Errorf("keelson %s warns:\n%s", command, out)
		}
	}
	prints(t, exitOK, "tenant create shop"+as)
	_, err = root.Put(t.Context(), "/shop/k", "v")
	must(t, err)
	_, err = root.UserAdd(t.Context(), "bob", "secret")
	must(t, err)
	_, err = root.UserGrantRole(t.Context(), "bob", "shop")
	must(t, err)
	prints(t, exitOK, "tenant backup shop "+file+as)
	_, err = root.UserRevokeRole(t.Context(), "bob", "shop")
	must(t, err)
	quiet("tenant restore shop --force "+file, "1 unchanged")
	prints(t, exitOK, "tenant delete shop --force"+as)
	prints(t, exitOK, "tenant restore shop "+file+as, "gives the role shop to the users in the backup (bob, shop)")

	_, err = root.RoleGrantPermission(t.Context(), "shop", "/extra", "", clientv3.PermissionType(clientv3.PermRead))
	must(t, err)
	prints(t, exitOK, "tenant list"+as, "the role shop is not listed")
	_, err = root.RoleRevokePermission(t.Context(), "shop", "/extra", "")
	must(t, err)
	quiet("tenant list", "/shop/")
}
