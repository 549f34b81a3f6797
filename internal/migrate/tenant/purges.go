package tenant

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/purge/ledger"
	"github.com/keelson-io/keelson/internal/snapshot"
)

func (s Server) purgeKV() purge.KV {
	return purge.KV{
		Txn: func(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
			resp, err := clientv3.RetryKVClient(s.Client).Txn(ctx, r, grpc.MaxCallRecvMsgSize(math.MaxInt32))
			return resp, clientv3.ContextError(ctx, err)
		},
		Compact: func(ctx context.Context, revision int64) error {
			if _, err := s.Compact(ctx, revision); !errors.Is(err, rpctypes.ErrCompacted) {
				return err
			}
			return nil
		},
	}
}

// renewPurges follows the write of t's keys from src, whose revisions are those of the server from. It brings
// that server's purges of these keys to s, and returns the keys that have got a purged value.
func (s Server) renewPurges(ctx context.Context, t *Tenant, src snapshot.Source, from Server) (revived []string, _ error) {
	keys := pack.Ranges{{From: t.Prefix, End: t.end()}}
	theirs, err := ledger.List(ctx, from.ActiveConnection(), keys)
	if err != nil || len(theirs) == 0 {
		return nil, err
	}
	written, err := wanted(ctx, t, src)
	if err != nil {
		return nil, err
	}
	now, err := s.Get(ctx, t.Prefix, clientv3.WithCountOnly())
	if err != nil {
		return nil, err
	}
	ours, err := ledger.List(ctx, s.ActiveConnection(), pack.Everything)
	if err != nil {
		return nil, err
	}
	kv := s.purgeKV()
	current, err := kv.Current(ctx, &purge.Purge{Ranges: keys})
	if err != nil {
		return nil, err
	}
	purged := func(key string, revision int64) bool {
		wasCurrent := slices.ContainsFunc(ours, func(p purge.Purge) bool { return revision <= p.Revision && p.Ranges.Has(key) })
		return !wasCurrent && theirs.Hides(key, written[key].revision.Main)
	}
	missing := theirs.Without(ours.Within(keys))
	for i, p := range slices.Concat(missing, ours.Without(missing)) {
		found := p.Renew(current, purged)
		if i >= len(missing) && len(found) == 0 {
			continue
		}
		if err := kv.Record(ctx, &p, now.Header.Revision); err != nil {
			return nil, fmt.Errorf("apply the tenant's purges at %s: %w", s, err)
		}
		revived = append(revived, found...)
	}
	slices.Sort(revived)
	return slices.Compact(revived), nil
}
