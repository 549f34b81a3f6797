package tenant

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/auth/rolemark"
	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

var forced = RestoreOptions{Force: true, Bump: 1_000_000_000}

func TestPrefixes(t *testing.T) {
	t.Parallel()
	h, ctx := newHost(t), t.Context()
	must(h.Create(ctx, "a", CreateOptions{Prefix: "/a"}))
	ab := h.add("ab", "k=1")
	refused(t, errOf(h.Create(ctx, "inner", CreateOptions{Prefix: "/a/b"})), "overlaps")
	refused(t, errOf(h.Create(ctx, "a", CreateOptions{Prefix: "/other"})), "cannot be changed")
	refused(t, errOf(h.Create(ctx, "all", CreateOptions{Prefix: "/"})), "cannot be the prefix")
	must(h.Put(ctx, "/registry/k", "1"))
	refused(t, errOf(h.Create(ctx, "registry", CreateOptions{})), "1 keys")
	must(h.Create(ctx, "registry", CreateOptions{Force: true}))
	for _, key := range []string{"/a", "/a/", "/a/k", "/a0"} {
		must(h.Put(ctx, key, "1"))
	}
	equal(t, "keys in the backup", h.backup("a").State().Records, 2)
	refused(t, errOf(h.Remove(ctx, "a", false)), "2 keys")
	equal(t, "deleted", must(h.Remove(ctx, "a", true)), 2)
	equal(t, "left", text("", must(h.Get(ctx, "/a", clientv3.WithPrefix())).Kvs), "/a=1 /a0=1 /ab/k=1")
	refused(t, errOf(h.UserGet(ctx, "a")), "not found")
	refused(t, errOf(Server{ab}.Remove(ctx, "registry", true)), "role root")

	// A role on /a, without the slash, reaches into /ab/.
	must(h.RoleAdd(ctx, "wide"))
	must(h.RoleGrantPermission(ctx, "wide", "/a", "/b", clientv3.PermissionType(clientv3.PermReadWrite)))
	refused(t, errOf(h.Remove(ctx, "wide", true)), "not a tenant")
	refused(t, errOf(h.Restore(ctx, "ab", h.backup("ab"), forced)), "the role wide")
	must(h.RoleDelete(ctx, "wide"))
	must(h.UserGrantRole(ctx, "ab", "root"))
	refused(t, errOf(h.Remove(ctx, "ab", true)), "has the role root")
	must(h.UserAdd(ctx, "taken", "x"))
	must(h.UserGrantRole(ctx, "taken", "registry"))
	refused(t, errOf(h.Create(ctx, "taken", CreateOptions{})), "other roles")
	must(h.AuthDisable(ctx))
	refused(t, errOf(Server{connect(t, h.Endpoints(), "")}.Remove(ctx, "registry", true)), "authentication is off")
}

// TestPredecessor: a new tenant cannot read what a deleted one had under its prefix.
func TestPredecessor(t *testing.T) {
	t.Parallel()
	h, ctx := newHost(t), t.Context()
	old := must(h.add("a").Put(ctx, "/a/k", "secret")).Header.Revision
	must(h.Remove(ctx, "a", true))
	refused(t, errOf(h.Create(ctx, "a", CreateOptions{})), "certificates")
	successor := h.login("a")
	must(h.Create(ctx, "a", CreateOptions{Force: true}))
	must(successor.Put(ctx, "/a/k", "own"))
	checkHidden(t, successor, old)

	// The same holds if the new tenant takes over a key.
	must(h.Remove(ctx, "a", true))
	must(h.Put(ctx, "/a/k", "own"))
	a := h.login("a")
	must(h.Create(ctx, "a", CreateOptions{Force: true}))
	checkHidden(t, a, old)
}

// checkHidden checks that a sees neither the revision old nor earlier values of /a/k.
func checkHidden(t *testing.T, a *clientv3.Client, old int64) {
	t.Helper()
	ctx := t.Context()
	refused(t, errOf(a.Get(ctx, "/a/k", clientv3.WithRev(old))), "compacted")
	refused(t, errOf(must(pb.NewKVClient(a.ActiveConnection()).RangeStream(ctx, &pb.RangeRequest{Key: []byte("/a/k"), Revision: old})).Recv()), "compacted")
	resp := <-a.Watch(ctx, "/a/k", clientv3.WithRev(old))
	refused(t, resp.Err(), "compacted")
	history := must(historypb.NewHistoryClient(a.ActiveConnection()).Versions(ctx,
		&historypb.VersionsRequest{Ranges: []*historypb.Range{{Key: []byte("/a/k")}}, Query: &historypb.Query{}}))
	var values []string
	for page, err := history.Recv(); err == nil; page, err = history.Recv() {
		for _, v := range page.Versions {
			values = append(values, string(v.Value))
		}
	}
	equal(t, "the history", strings.Join(values, ","), "own")
}

func TestQuota(t *testing.T) {
	t.Parallel()
	h, ctx := newHost(t), t.Context()
	a, b, large := h.add("a"), h.add("b"), strings.Repeat("v", 1<<20)
	for _, quota := range []int64{8 << 20, 1 << 20} {
		must(h.Create(ctx, "a", CreateOptions{Quota: &quota}))
	}
	must(h.Create(ctx, "a", CreateOptions{}))
	refused(t, errOf(a.Put(ctx, "/a/k", large)), "space exceeded")
	refused(t, errOf(a.Txn(ctx).Then(clientv3.OpPut("/a/k", large)).Commit()), "space exceeded")
	must(b.Put(ctx, "/b/k", large))
	must(h.Create(ctx, "a", CreateOptions{Quota: new(int64)}))
	must(a.Put(ctx, "/a/k", large))
}

// TestFullServer: a tenant can be saved and deleted when that is most needed.
func TestFullServer(t *testing.T) {
	t.Parallel()
	h, ctx := newHost(t), t.Context()
	h.add("a", "k=1")
	must(pb.NewMaintenanceClient(h.ActiveConnection()).Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE}))
	equal(t, "saved", h.backup("a").State().Records, 1)
	equal(t, "deleted", must(h.Remove(ctx, "a", true)), 1)
}

func TestOnlyRootRaisesTheRevision(t *testing.T) {
	t.Parallel()
	h, ctx := newHost(t), t.Context()
	a := h.add("a")
	must(h.RoleGrantPermission(ctx, "a", rolemark.RaiseKey, "\x00", clientv3.PermissionType(clientv3.PermWrite)))
	if revision := must(a.Put(ctx, rolemark.RaiseKey+"a", "5000")).Header.Revision; revision >= 5000 {
		t.Errorf("the revision is %d", revision)
	}
	refused(t, errOf(h.raise(ctx, "a", rolemark.MaxRevision+1)), "has not raised")
}

func TestRestoreIsSeenAsWrites(t *testing.T) {
	t.Parallel()
	h, ctx := newHost(t), t.Context()
	a := h.add("a", "same=1", "changed=1", "deleted=1")
	h.add("ab", "k=1")
	lease := must(a.Grant(ctx, 3600)).ID
	must(a.Put(ctx, "/a/leased", "1", clientv3.WithLease(lease)))
	saved := h.backup("a")
	must(a.Revoke(ctx, lease))
	must(a.Put(ctx, "/a/changed", "2"))
	must(a.Delete(ctx, "/a/deleted"))
	last := must(a.Put(ctx, "/a/added", "1")).Header.Revision
	events := a.Watch(ctx, "/a/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	<-events
	refused(t, errOf(h.Restore(ctx, "a", saved, RestoreOptions{})), "3 keys")
	refused(t, errOf(h.Restore(ctx, "ab", saved, forced)), "no tenant ab")
	equal(t, "changes", must(h.Restore(ctx, "a", saved, forced)), Changes{Written: 3, Deleted: 1, Unchanged: 1})
	var seen []string
	for len(seen) < 4 {
		resp := <-events
		equal(t, "the watch's error", resp.Err(), nil)
		for _, e := range resp.Events {
			if e.Kv.ModRevision <= last {
				t.Errorf("revision %d follows %d", e.Kv.ModRevision, last)
			}
			last, seen = e.Kv.ModRevision, append(seen, fmt.Sprintf("%v %s", e.Type, e.Kv.Key))
		}
	}
	slices.Sort(seen)
	equal(t, "events", strings.Join(seen, ", "), "DELETE /a/added, PUT /a/changed, PUT /a/deleted, PUT /a/leased")
	equal(t, "keys of the lease", len(must(a.TimeToLive(ctx, lease, clientv3.WithAttachedKeys())).Keys), 1)
	equal(t, "again", must(h.Restore(ctx, "a", saved, forced)), Changes{Unchanged: 4})
	equal(t, "the neighbor", h.dump("ab"), "k=1")
	must(a.Get(ctx, "/a/same", clientv3.WithRev(saved.State().Revision)))
}

// TestMove moves a tenant that is writing, to a server with a lower revision and with a
// neighbor that uses the ID of one of its leases.
func TestMove(t *testing.T) {
	t.Parallel()
	from, to, ctx := newHost(t), newHost(t), t.Context()
	a, neighbor, there := from.add("a"), to.add("b"), to.login("a")
	quota := int64(1 << 30)
	must(from.Create(ctx, "a", CreateOptions{Quota: &quota}))
	must(from.raise(ctx, "a", 1_000_000))
	own, shared := must(a.Grant(ctx, 3600)).ID, must(a.Grant(ctx, 3600)).ID
	must(a.Put(ctx, "/a/own", "1", clientv3.WithLease(own)))
	must(a.Put(ctx, "/a/shared", "1", clientv3.WithLease(shared)))
	must(clientv3.RetryLeaseClient(to.Client).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: int64(shared), TTL: 3600}))
	old := must(neighbor.Put(ctx, "/b/k", "1", clientv3.WithLease(shared))).Header.Revision
	events := neighbor.Watch(ctx, "/b/", clientv3.WithPrefix(), clientv3.WithRev(old+1))

	var written, lastWrite, seen atomic.Int64
	stopped := make(chan error, 1)
	go func() {
		for {
			resp, err := a.Put(ctx, "/a/counter", fmt.Sprint(written.Load()+1))
			if err != nil {
				stopped <- err
				return
			}
			lastWrite.Store(resp.Header.Revision)
			written.Add(1)
		}
	}()
	go func() { // a reader sees the revision grow until it loses access
		for {
			_, _ = from.Put(ctx, "/other", "1")
			resp, err := a.Get(ctx, "/a/own")
			if err != nil {
				stopped <- err
				return
			}
			seen.Store(resp.Header.Revision)
		}
	}()
	testaid.Eventually(t, "the tenant writes", func() bool { return written.Load() > 10 })
	refused(t, errOf(from.Move(ctx, "a", from.Server, snapshot.Aside{})), "the same data")
	equal(t, "moved", must(from.Move(ctx, "a", to.Server, snapshot.Aside{})), true)
	for range 2 {
		t.Log("a client stops with", <-stopped)
	}
	equal(t, "keys", to.dump("a"), fmt.Sprintf("counter=%d own=1 shared=1", written.Load()))
	equal(t, "the source", from.state("a")+from.dump("a"), "none")
	equal(t, "quota", must(to.get(ctx, "a")).Quota, quota)

	list := must(there.Get(ctx, "/a/", clientv3.WithPrefix()))
	for _, kv := range list.Kvs {
		if kv.ModRevision <= lastWrite.Load() || list.Header.Revision <= seen.Load() {
			t.Errorf("%s has revision %d of %d, after %d of %d", kv.Key, kv.ModRevision, list.Header.Revision, lastWrite.Load(), seen.Load())
		}
	}
	for _, revision := range []int64{lastWrite.Load(), seen.Load()} {
		refused(t, errOf(there.Get(ctx, "/a/", clientv3.WithPrefix(), clientv3.WithRev(revision))), "compacted")
		refused(t, errOf(there.Txn(ctx).Then(clientv3.OpGet("/a/own", clientv3.WithRev(revision))).Commit()), "compacted")
		if resp := <-there.Watch(ctx, "/a/", clientv3.WithPrefix(), clientv3.WithRev(revision+1)); resp.CompactRevision == 0 {
			t.Errorf("a watch resumes from the other server's revision: %v", resp)
		}
	}
	must(there.Get(ctx, "/a/own", clientv3.WithRev(list.Header.Revision)))
	must(there.Put(ctx, "/a/new", "1"))
	equal(t, "events after the list", len((<-there.Watch(ctx, "/a/", clientv3.WithPrefix(), clientv3.WithRev(list.Header.Revision+1))).Events), 1)
	must(there.KeepAliveOnce(ctx, own))

	must(neighbor.Get(ctx, "/b/k", clientv3.WithRev(old)))
	must(neighbor.Revoke(ctx, shared))
	equal(t, "the neighbor's events", len((<-events).Events), 1)
	equal(t, "keys after the neighbor's revoke", len(strings.Fields(to.dump("a"))), 4)

	equal(t, "moved again", must(from.Move(ctx, "a", to.Server, snapshot.Aside{})), false)
	from.add("a", "k=1")
	if err := errOf(from.Move(ctx, "a", to.Server, snapshot.Aside{})); !errors.Is(err, ErrHasKeys) || from.state("a") != "active" {
		t.Errorf("a move onto another tenant of this name: %v, %s", err, from.state("a"))
	}
}

// TestKilled kills each command after each of its changes, and runs it again.
func TestKilled(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const keys = "j=1 k=1"
	type run func(from, to Server) error
	for name, prepare := range map[string]func(t *testing.T, from, to host) (command run, check func()){
		"create": func(t *testing.T, from, _ host) (run, func()) {
			a := from.login("new")
			return func(s, _ Server) error {
					return errOf(s.Create(t.Context(), "new", CreateOptions{Quota: new(int64(1 << 20))}))
				},
				func() {
					must(a.Put(t.Context(), "/new/k", "1"))
					equal(t, "quota", must(from.get(t.Context(), "new")).Quota, 1<<20)
				}
		},
		"delete": func(t *testing.T, from, _ host) (run, func()) {
			return func(s, _ Server) error {
					if err := errOf(s.Remove(t.Context(), "a", true)); !errors.Is(err, ErrNotFound) {
						return err
					}
					return nil
				}, func() {
					equal(t, "left", from.state("a")+from.dump("a"), "none")
					refused(t, errOf(from.UserGet(t.Context(), "a")), "not found")
				}
		},
		"restore": func(t *testing.T, from, _ host) (run, func()) {
			saved := from.backup("a")
			must(from.Delete(t.Context(), "/a/", clientv3.WithPrefix()))
			must(from.Put(t.Context(), "/a/extra", "1"))
			return func(s, _ Server) error { return errOf(s.Restore(t.Context(), "a", saved, forced)) },
				func() { equal(t, "restored", from.state("a")+" "+from.dump("a"), "active "+keys) }
		},
		"restore elsewhere": func(t *testing.T, from, to host) (run, func()) {
			saved, there := from.backup("a"), to.login("a")
			return func(_, s Server) error { return errOf(s.Restore(t.Context(), "a", saved, forced)) }, func() {
				equal(t, "restored", to.state("a")+" "+to.dump("a"), "active "+keys)
				equal(t, "an old read", errOf(there.Get(t.Context(), "/a/k", clientv3.WithRev(forced.Bump))), rpctypes.ErrCompacted)
			}
		},
		"restore on a replacement": func(t *testing.T, from, to host) (run, func()) {
			must(from.raise(t.Context(), "a", 1000))
			saved, there := from.backup("a"), to.add("a", "early=1")
			return func(_, s Server) error { return errOf(s.Restore(t.Context(), "a", saved, forced)) }, func() {
				equal(t, "restored", to.state("a")+" "+to.dump("a"), "active "+keys)
				equal(t, "an old read", errOf(there.Get(t.Context(), "/a/k", clientv3.WithRev(forced.Bump))), rpctypes.ErrCompacted)
			}
		},
		"move": func(t *testing.T, from, to host) (run, func()) {
			here, there, want := from.login("a"), to.login("a"), keys
			return func(s, d Server) error {
					err := errOf(s.Move(t.Context(), "a", d, snapshot.Aside{}))
					if err == nil {
						return nil
					}
					// The tenant writes wherever it can. That must be one place, and must last.
					for _, c := range []*clientv3.Client{here, there} {
						if errOf(c.Put(t.Context(), "/a/late", "1")) == nil {
							equal(t, "keys before this write", want, keys)
							want += " late=1"
						}
					}
					return err
				}, func() {
					equal(t, "moved", from.state("a")+from.dump("a")+" "+to.state("a")+" "+to.dump("a"), "none active "+want)
					equal(t, "an old read", errOf(there.Get(t.Context(), "/a/k", clientv3.WithRev(2))), rpctypes.ErrCompacted)
				}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for n, done := int64(1), false; !done && !t.Failed(); n++ {
				t.Run(fmt.Sprint(n), func(t *testing.T) {
					from := newHost(t)
					to := from
					if !slices.Contains([]string{"create", "delete", "restore"}, name) { // these use one server
						to = newHost(t)
					}
					from.add("a", strings.Fields(keys)...)
					from.add("ab", "k=1")
					command, check := prepare(t, from, to)
					var left atomic.Int64
					left.Store(n)
					done = command(from.dying(&left), to.dying(&left)) == nil
					equal(t, "the second run", command(from.Server, to.Server), nil)
					check()
					equal(t, "the neighbor", from.dump("ab"), "k=1")
				})
			}
		})
	}
}

// TestResume follows the advice for a move whose destination is lost.
func TestResume(t *testing.T) {
	t.Parallel()
	h, other, ctx := newHost(t), newHost(t), t.Context()
	a := h.add("a", "k=1")
	equal(t, "enter", h.enter(ctx, must(h.get(ctx, "a")), leaving, "id", readOnly), nil)
	refused(t, errOf(a.Put(ctx, "/a/k", "2")), "permission denied")
	refused(t, errOf(h.Create(ctx, "a", CreateOptions{})), "tenant move again")
	equal(t, "resume", h.Resume(ctx, "a", false), nil)
	must(a.Put(ctx, "/a/k", "2"))
	equal(t, "enter", h.enter(ctx, must(h.get(ctx, "a")), moved, "id", noAccess), nil)
	refused(t, errOf(h.Backup(ctx, "a", snapshot.Aside{})), "tenant move again")
	refused(t, errOf(h.Remove(ctx, "a", true)), "tenant move again")
	refused(t, errOf(h.Move(ctx, "a", other.Server, snapshot.Aside{})), "resume --force")
	refused(t, h.Resume(ctx, "a", false), "--force")
	equal(t, "resume", h.Resume(ctx, "a", true), nil)
	must(a.Put(ctx, "/a/k", "3"))
}

// TestLostLock: a command that was paused cannot write after its lock has expired.
func TestLostLock(t *testing.T) {
	t.Parallel()
	h, ctx := newHost(t), t.Context()
	h.add("a", "k=1")
	l := must(h.lock(ctx, "a", false))
	defer l.unlock()
	must(h.Revoke(ctx, l.session.Lease()))
	equal(t, "remove", errOf(l.remove(ctx, must(h.get(ctx, "a")))), errLockLost)
	equal(t, "left", h.state("a")+" "+h.dump("a"), "active k=1")
}

// TestRestoreOnReplacement: the tenant's clients have reached a new server, and written to it,
// before the restore. They know revisions of the old server, so they must list again.
func TestRestoreOnReplacement(t *testing.T) {
	t.Parallel()
	for _, ahead := range []bool{false, true} {
		from, to, ctx := newHost(t), newHost(t), t.Context()
		from.add("a", "k=1")
		must(from.raise(ctx, "a", 1000))
		saved, a, opt := from.backup("a"), to.add("a", "early=1"), forced
		next := saved.State().Revision + 1
		if opt.Relist = ahead; ahead { // the revisions do not show that this is another server
			must(to.raise(ctx, "a", 2000))
		}
		must(to.Restore(ctx, "a", saved, opt))
		equal(t, "restored", to.state("a")+" "+to.dump("a"), "active k=1")
		refused(t, errOf(a.Get(ctx, "/a/k", clientv3.WithRev(next))), "compacted")
		resp := <-a.Watch(ctx, "/a/", clientv3.WithPrefix(), clientv3.WithRev(next))
		refused(t, resp.Err(), "compacted")
		if revision := must(a.Get(ctx, "/a/k")).Kvs[0].ModRevision; revision <= opt.Bump {
			t.Errorf("the key has revision %d", revision)
		}
	}
}

// TestMoveToStranger: the destination has another customer's tenant of this name, still empty.
func TestMoveToStranger(t *testing.T) {
	t.Parallel()
	from, to, ctx := newHost(t), newHost(t), t.Context()
	from.add("a", "k=1")
	to.add("a")
	to.login("stranger")
	must(to.UserGrantRole(ctx, "stranger", "a"))
	refused(t, errOf(from.Move(ctx, "a", to.Server, snapshot.Aside{})), "user stranger")
	equal(t, "after the refusal", from.state("a")+" "+to.state("a")+to.dump("a"), "active active")
	must(to.UserRevokeRole(ctx, "stranger", "a"))
	must(from.Move(ctx, "a", to.Server, snapshot.Aside{}))
}

// TestMoveKilledWhileDeleting: such a move cannot be undone, so no message may advise that.
func TestMoveKilledWhileDeleting(t *testing.T) {
	t.Parallel()
	h, other, ctx := newHost(t), newHost(t), t.Context()
	h.add("a", "k=1")
	equal(t, "enter", h.enter(ctx, must(h.get(ctx, "a")), moved, "id", noAccess), nil)
	equal(t, "enter", h.enter(ctx, must(h.get(ctx, "a")), deleting, noMove, noAccess), nil)
	refused(t, h.Resume(ctx, "a", true), "tenant move again")
	refused(t, errOf(h.Move(ctx, "a", other.Server, snapshot.Aside{})), "keelson tenant delete")
	must(h.Remove(ctx, "a", false))
}

// TestRootWritesAfterTheCopy: a move that is run again keeps a key that the destination lacks.
func TestRootWritesAfterTheCopy(t *testing.T) {
	t.Parallel()
	from, to, ctx := newHost(t), newHost(t), t.Context()
	from.add("a", "k=1")
	src, dst := must(from.lock(ctx, "a", true)), must(to.lock(ctx, "a", false))
	equal(t, "copy", copyTenant(ctx, must(from.get(ctx, "a")), src, dst, snapshot.Aside{}), nil)
	src.unlock()
	dst.unlock()
	must(from.Put(ctx, "/a/late", "2"))
	refused(t, errOf(from.Move(ctx, "a", to.Server, snapshot.Aside{})), `has written "/a/late"`)
	equal(t, "original", from.dump("a"), "k=1 late=2")
	must(from.Delete(ctx, "/a/late"))
	must(from.Move(ctx, "a", to.Server, snapshot.Aside{}))
	equal(t, "moved", from.state("a")+" "+to.state("a")+" "+to.dump("a"), "none active k=1")
}

// TestRestoreKeepsRevocations: neither a tenant without keys nor a deleted one gets back a revoked user.
func TestRestoreKeepsRevocations(t *testing.T) {
	t.Parallel()
	h, ctx := newHost(t), t.Context()
	h.add("a", "k=1")
	for _, user := range []string{"revoked", "deleted"} {
		must(h.UserAdd(ctx, user, "x"))
		must(h.UserGrantRole(ctx, user, "a"))
	}
	saved := h.backup("a")
	must(h.UserRevokeRole(ctx, "revoked", "a"))
	must(h.UserDelete(ctx, "deleted"))
	must(h.Delete(ctx, "/a/k"))
	must(h.Restore(ctx, "a", saved, forced))
	equal(t, "users", fmt.Sprint(must(h.users(ctx, "a"))), "map[a:[a]]")
	must(h.Remove(ctx, "a", true))
	must(h.Restore(ctx, "a", saved, forced))
	equal(t, "users of a missing tenant", fmt.Sprint(must(h.users(ctx, "a"))), "map[a:[a] deleted:[a]]")
}

// TestNoRoom: a tenant that does not fit must not raise the alarm that stops all the others.
func TestNoRoom(t *testing.T) {
	t.Parallel()
	from, to, ctx := newHost(t), newHostWithQuota(t, 1<<20), t.Context()
	large := strings.Repeat("x", 600<<10)
	from.add("a", "1="+large, "2="+large, "3="+large)
	neighbor := to.add("b")
	refused(t, errOf(from.Move(ctx, "a", to.Server, snapshot.Aside{})), "raise --quota-backend-bytes there first")
	equal(t, "after the refusal", from.state("a")+" "+to.state("a"), "active none")
	must(neighbor.Put(ctx, "/b/k", "1"))
	equal(t, "moved elsewhere", must(from.Move(ctx, "a", newHost(t).Server, snapshot.Aside{})), true)
}
