package tenant

import (
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/snapshot"
)

// TestDisabledStaysDisabled: only Resume gives back access that an administrator took away.
func TestDisabledStaysDisabled(t *testing.T) {
	t.Parallel()
	for _, left := range []access{noAccess, readOnly} {
		h, to, ctx := newHost(t), newHost(t), t.Context()
		h.add("a", "k=1")
		saved := h.backup("a")
		equal(t, "disable", h.setAccess(ctx, must(h.get(ctx, "a")), left), nil)
		must(h.UserRevokeRole(ctx, "a", "a"))
		check := func(h host, after string) {
			t.Helper()
			equal(t, "access after "+after, must(h.get(ctx, "a")).access, left)
			equal(t, "state after "+after, h.state("a")+" "+h.dump("a"), "disabled k=1")
			equal(t, "users after "+after, len(must(h.users(ctx, "a"))), 0)
		}
		must(h.Create(ctx, "a", CreateOptions{Quota: new(int64(1 << 20))}))
		check(h, "create")
		must(h.Restore(ctx, "a", saved, forced))
		check(h, "restore")
		must(h.Delete(ctx, "/a/k"))
		must(h.Restore(ctx, "a", saved, forced))
		check(h, "a restore without keys")
		equal(t, "enter", h.enter(ctx, must(h.get(ctx, "a")), leaving, "id", readOnly), nil)
		equal(t, "resume", h.Resume(ctx, "a", false), nil)
		check(h, "an abandoned move")
		saved = h.backup("a")
		must(h.Move(ctx, "a", to.Server, snapshot.Aside{}))
		check(to, "move")
		must(h.Restore(ctx, "a", saved, forced))
		check(h, "the restore of a missing tenant")
		equal(t, "resume", h.Resume(ctx, "a", false), nil)
		equal(t, "state after resume", h.state("a"), "active")
	}
}

// TestHandMadeStaysDisabled: a role without marks has no permissions left once it is disabled.
func TestHandMadeStaysDisabled(t *testing.T) {
	t.Parallel()
	h, ctx := newHost(t), t.Context()
	for _, name := range []string{"created", "restored", "adopted"} {
		prefix := "/" + name + "/"
		end, c := clientv3.GetPrefixRangeEnd(prefix), h.login(name)
		must(h.RoleAdd(ctx, name))
		must(h.RoleGrantPermission(ctx, name, prefix, end, clientv3.PermissionType(clientv3.PermReadWrite)))
		must(h.UserGrantRole(ctx, name, name))
		must(c.Put(ctx, prefix+"k", "1"))
		if name == "created" {
			must(h.Create(ctx, name, CreateOptions{}))
		}
		saved := h.backup(name)
		must(h.RoleRevokePermission(ctx, name, prefix, end))
		if name != "created" {
			refused(t, errOf(h.Remove(ctx, name, true)), "its prefix is unknown")
		}
		switch name {
		case "restored":
			must(h.Restore(ctx, name, saved, forced))
		case "adopted":
			must(h.Create(ctx, name, CreateOptions{Force: true}))
		}
		equal(t, name, h.state(name), "disabled")
		refused(t, errOf(c.Get(ctx, prefix+"k")), "permission denied")
		equal(t, "deleted", must(h.Remove(ctx, name, true)), 1)
	}
}
