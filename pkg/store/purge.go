package store

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/format/purge"
	"github.com/keelson-io/keelson/pkg/auth"
)

// Purges returns the purges that the data records, for keelson's own use. There is no fence.
func (s *Store) Purges(ctx context.Context) (all purge.List, err error) {
	resp, err := s.Range(auth.Internal(ctx), &pb.RangeRequest{Key: []byte(purge.Prefix), RangeEnd: []byte(purge.PrefixEnd), Serializable: true})
	for _, kv := range resp.GetKvs() {
		if p, ok := purge.Decode(kv.Key, kv.Value, kv.ModRevision); ok {
			all = append(all, p)
		}
	}
	all.Sort()
	return all, err
}
