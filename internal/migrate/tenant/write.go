package tenant

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
)

// writesAtOnce is how many writes run in parallel. One commit serves many of them.
const writesAtOnce = 32

// Changes says what a restore has done.
type Changes struct{ Written, Deleted, Unchanged int }

// version is the newest version of a key in a source.
type version struct {
	revision eventlog.Revision
	sum      [sha256.Size]byte // of the value
	lease    int64
	size     int64
	created  int64  // the create revision
	value    string // only if the key has a lease, and was updated
}

// early reports whether the key must be written before its turn in the source.
func (v version) early() bool { return v.lease != 0 && v.created < v.revision.Main }

// sizeOf returns how much a version counts toward a tenant's quota. For the server's quota, it is an estimate.
func sizeOf(key, value []byte) int64 { return int64(len(key)+len(value)) + 256 }

// wanted returns the keys of t in src.
func wanted(ctx context.Context, t *Tenant, src snapshot.Source) (map[string]version, error) {
	want, prefix := map[string]version{}, []byte(t.Prefix)
	err := src.Records(ctx, func(r *eventlog.Record) error {
		if r.Kind == eventlog.KindDelete {
			delete(want, string(r.Key))
		} else if bytes.HasPrefix(r.Key, prefix) {
			v := version{r.Revision, sha256.Sum256(r.Value), r.Lease, sizeOf(r.Key, r.Value), r.CreateRevision, ""}
			if v.early() {
				v.value = string(r.Value)
			}
			want[string(r.Key)] = v
		}
		return nil
	})
	return want, err
}

// write makes the keys of t equal to those in src, and reads them back. Each change gets its
// own revision: a client of kube-apiserver that resumes a watch within a revision would miss
// the rest of it.
func (l *locked) write(ctx context.Context, t *Tenant, src snapshot.Source) (Changes, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the keep-alives
	want, err := wanted(ctx, t, src)
	if err == nil {
		err = l.grantLeases(ctx, t, src.State().Leases, want)
	}
	if err != nil {
		return Changes{}, err
	}
	d, err := l.compare(ctx, t, want)
	if err == nil {
		err = l.checkQuota(ctx, d.needed) // again, because clients have written since the first check
	}
	if err != nil {
		return Changes{}, err
	}
	changes := Changes{Written: len(want) - len(d.equal), Deleted: len(d.extra), Unchanged: len(d.equal)}
	if err := l.apply(ctx, src, want, d); err != nil {
		return changes, err
	}
	if d, err = l.compare(ctx, t, want); err == nil && (len(d.equal) != len(want) || len(d.extra) > 0) {
		err = fmt.Errorf("%d keys under %s have changed since they were written", len(want)-len(d.equal)+len(d.extra), t.Prefix)
	}
	return changes, err
}

// checkRestoreFits calls checkQuota for a restore that has not begun. It returns the least that
// the tenant will use until the next compaction.
func (l *locked) checkRestoreFits(ctx context.Context, t *Tenant, src snapshot.Source) (used int64, err error) {
	want, err := wanted(ctx, t, src)
	if err != nil {
		return 0, err
	}
	d, err := l.compare(ctx, t, want)
	if err != nil {
		return 0, err
	}
	return d.stored + d.needed, l.checkQuota(ctx, d.needed)
}

// checkMoveFits calls checkQuota for a move that has not begun.
func (l *locked) checkMoveFits(ctx context.Context, t *Tenant, from Server) error {
	d, err := from.compare(ctx, t, nil)
	if err != nil {
		return err
	}
	return l.checkQuota(ctx, d.stored)
}

// checkQuota fails if need bytes would exceed the server's quota: its alarm would stop all tenants.
func (l *locked) checkQuota(ctx context.Context, need int64) error {
	status, err := pb.NewMaintenanceClient(l.ActiveConnection()).Status(ctx, &pb.StatusRequest{})
	if err != nil {
		return rpctypes.Error(err)
	}
	if free := max(status.DbSizeQuota-status.DbSizeInUse, 0); status.DbSizeQuota > 0 && need > free {
		return fmt.Errorf("the keys need about %d bytes, but %s has only %d left: raise --quota-backend-bytes there first", need, l, free)
	}
	return nil
}

// difference compares the server's keys with the wanted ones.
type difference struct {
	equal          map[string]bool // the keys that are as wanted
	extra          []string        // those that are not wanted at all
	stored, needed int64           // the size of the server's keys, and of those that must be written
}

// compare reads every key of t.
func (s Server) compare(ctx context.Context, t *Tenant, want map[string]version) (d difference, err error) {
	r, err := remote.NewReader(ctx, s.Client)
	if err != nil {
		return d, err
	}
	d.equal = map[string]bool{}
	err = r.Each(ctx, t.Prefix, t.end(), func(kv *mvccpb.KeyValue) error {
		d.stored += sizeOf(kv.Key, kv.Value)
		if v, ok := want[string(kv.Key)]; !ok {
			d.extra = append(d.extra, string(kv.Key))
		} else if v.lease == kv.Lease && v.sum == sha256.Sum256(kv.Value) {
			d.equal[string(kv.Key)] = true
		}
		return nil
	})
	for key, v := range want {
		if !d.equal[key] {
			d.needed += v.size
		}
	}
	return d, err
}

// apply writes the keys that differ, and then deletes the extra ones. Keys with a lease are
// written one after the other, in order of creation, since that decides who holds a lock.
func (l *locked) apply(ctx context.Context, src snapshot.Source, want map[string]version, d difference) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(writesAtOnce)
	do := func(op clientv3.Op) error {
		err := l.do(ctx, op)
		if errors.Is(err, rpctypes.ErrRequestTooLarge) { // it may fit without the comparison of the lock
			if err = l.do(ctx); err == nil {
				_, err = l.Do(ctx, op)
			}
		}
		if errors.Is(err, rpctypes.ErrNoSpace) {
			return fmt.Errorf("%s is full, and may refuse the writes of ALL its tenants until you make room (docs/limits.md#a-full-disk): %w", l, err)
		}
		if err != nil {
			return fmt.Errorf("key %q: %w", op.KeyBytes(), err)
		}
		return nil
	}
	var early []string
	for key, v := range want {
		if v.early() && !d.equal[key] {
			early = append(early, key)
		}
	}
	slices.SortFunc(early, func(a, b string) int { return cmp.Compare(want[a].created, want[b].created) })
	err := src.Records(ctx, func(r *eventlog.Record) error {
		for ; len(early) > 0 && want[early[0]].created < r.Revision.Main; early = early[1:] {
			v := want[early[0]]
			if err := do(clientv3.OpPut(early[0], v.value, clientv3.WithLease(clientv3.LeaseID(v.lease)))); err != nil {
				return err
			}
		}
		v, ok := want[string(r.Key)]
		if !ok || v.revision != r.Revision || d.equal[string(r.Key)] || v.early() {
			return nil
		}
		put := clientv3.OpPut(string(r.Key), string(r.Value), clientv3.WithLease(clientv3.LeaseID(v.lease)))
		if v.lease != 0 {
			return do(put)
		}
		group.Go(func() error { return do(put) })
		return ctx.Err()
	})
	for _, key := range d.extra {
		if err == nil && ctx.Err() == nil {
			group.Go(func() error { return do(clientv3.OpDelete(key)) })
		}
	}
	return cmp.Or(group.Wait(), err)
}

// grantLeases provides the leases of the wanted keys, and keeps them alive until ctx ends. It
// updates the keys whose lease gets another ID.
func (l *locked) grantLeases(ctx context.Context, t *Tenant, leases []mvcc.Lease, want map[string]version) error {
	ids := map[int64]int64{} // a key whose lease is not in the source gets none
	for _, v := range want {
		ids[v.lease] = 0
	}
	for _, lease := range leases {
		if _, needed := ids[lease.ID]; !needed {
			continue
		}
		id, err := l.grantLease(ctx, t, lease)
		if err == nil {
			_, err = l.KeepAlive(ctx, id)
		}
		if err != nil {
			return fmt.Errorf("lease %x: %w", lease.ID, err)
		}
		ids[lease.ID] = int64(id)
	}
	for key, v := range want {
		v.lease = ids[v.lease]
		want[key] = v
	}
	return nil
}

// grantLease keeps the ID of a lease, so that its holder can renew it, unless the ID is in
// use for other keys or another TTL.
func (l *locked) grantLease(ctx context.Context, t *Tenant, lease mvcc.Lease) (clientv3.LeaseID, error) {
	id := clientv3.LeaseID(lease.ID)
	_, err := clientv3.RetryLeaseClient(l.Client).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: lease.ID, TTL: lease.TTL})
	if err = clientv3.ContextError(ctx, err); !errors.Is(err, rpctypes.ErrLeaseExist) {
		return id, err
	}
	has, err := l.TimeToLive(ctx, id, clientv3.WithAttachedKeys())
	if err != nil {
		return 0, err
	}
	foreign := slices.ContainsFunc(has.Keys, func(key []byte) bool { return !bytes.HasPrefix(key, []byte(t.Prefix)) })
	if !foreign && has.GrantedTTL == lease.TTL {
		if _, err := l.KeepAliveOnce(ctx, id); !errors.Is(err, rpctypes.ErrLeaseNotFound) {
			return id, err
		}
	}
	granted, err := l.Grant(ctx, lease.TTL)
	if err != nil {
		return 0, err
	}
	return granted.ID, nil
}
