package tenant

import (
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// TestUncleanPrefix: kube-apiserver cleans its prefix, and would write outside these.
func TestUncleanPrefix(t *testing.T) {
	t.Parallel()
	h, ctx := newHost(t), t.Context()
	for _, prefix := range []string{"/a//b", "//a/b/", "/a/c/../b", "/a/./b"} {
		refused(t, errOf(h.Create(ctx, "a", CreateOptions{Prefix: prefix})), "kube-apiserver would store its keys under /a/b/")
	}
	must(h.Create(ctx, "a", CreateOptions{Prefix: "/a/b/"}))
}

func TestOverlapWithHandMadeRole(t *testing.T) {
	t.Parallel()
	h, ctx := newHost(t), t.Context()
	must(h.RoleAdd(ctx, "admin"))
	must(h.RoleGrantPermission(ctx, "admin", "/", "0", clientv3.PermissionType(clientv3.PermReadWrite)))
	refused(t, errOf(h.Create(ctx, "a", CreateOptions{})), "if the role admin is not a tenant, revoke or narrow its permission")
	must(h.RoleRevokePermission(ctx, "admin", "/", "0"))
	must(h.Create(ctx, "a", CreateOptions{}))
}
