package tenant

import (
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/pkg/server"
)

// TestRestoreLargestValue: a value that only fits into a plain put can be restored.
func TestRestoreLargestValue(t *testing.T) {
	h := newHost(t)
	pair := "big=" + strings.Repeat("x", server.DefaultMaxRequestBytes-40)
	c := h.add("shop", pair)
	saved := h.backup("shop")
	must(c.Put(t.Context(), "/shop/big", "small"))
	equal(t, "error", errOf(h.Restore(t.Context(), "shop", saved, RestoreOptions{Force: true})), nil)
	equal(t, "restored", h.dump("shop") == pair, true)
}

// TestRestoreDoesNotFit: the refusal leaves a tenant as it was, whether it is missing, empty or in use.
func TestRestoreDoesNotFit(t *testing.T) {
	t.Parallel()
	from, to, ctx := newHost(t), newHostWithQuota(t, 1<<20), t.Context()
	large := strings.Repeat("x", 600<<10)
	from.add("a", "1="+large, "2="+large)
	saved := from.backup("a")
	check := func(want string) {
		t.Helper()
		refused(t, errOf(to.Restore(ctx, "a", saved, forced)), "raise --quota-backend-bytes")
		equal(t, "after the refusal", to.state("a")+" "+to.dump("a"), want)
	}
	check("none ")
	a := to.add("a")
	check("active ")
	must(a.Put(ctx, "/a/k", "1"))
	check("active k=1")
}

// TestAbandonRestoreWithoutKeys: such a restore uses the state arriving, as the destination of a move does.
func TestAbandonRestoreWithoutKeys(t *testing.T) {
	t.Parallel()
	h, ctx := newHost(t), t.Context()
	a := h.add("a")
	interrupt := func(id string) { equal(t, "enter", h.enter(ctx, must(h.get(ctx, "a")), arriving, id, noAccess), nil) }
	interrupt(noMove)
	equal(t, "resume", h.Resume(ctx, "a", false), nil)
	old := must(a.Put(ctx, "/a/k", "1")).Header.Revision
	interrupt(noMove)
	must(h.Put(ctx, "/a/restored", "1"))
	refused(t, h.Resume(ctx, "a", false), "partly restored")
	equal(t, "resume", h.Resume(ctx, "a", true), nil)
	must(a.Put(ctx, "/a/k", "2"))
	refused(t, errOf(a.Get(ctx, "/a/k", clientv3.WithRev(old))), "compacted")
	interrupt("id")
	refused(t, h.Resume(ctx, "a", true), "tenant move again")
}

// TestRestoreKeepsLeader: the oldest key leads an election, even if it was updated last.
func TestRestoreKeepsLeader(t *testing.T) {
	t.Parallel()
	h, ctx := newHost(t), t.Context()
	a := h.add("a")
	lease := clientv3.WithLease(must(a.Grant(ctx, 600)).ID)
	for _, key := range []string{"z", "y", "x", "x", "z"} {
		must(a.Put(ctx, "/a/"+key, key, lease))
	}
	saved := h.backup("a")
	must(a.Delete(ctx, "/a/", clientv3.WithPrefix()))
	must(h.Restore(ctx, "a", saved, forced))
	var order string
	for _, kv := range must(a.Get(ctx, "/a/", clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend))).Kvs {
		order += string(kv.Value)
	}
	equal(t, "order of creation", order, "zyx")
}
