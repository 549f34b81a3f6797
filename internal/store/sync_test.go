package store

import (
	"context"
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
)

// TestWhoWaitsForSync: on a disk that syncs nothing, only heartbeats get their response.
func TestWhoWaitsForSync(t *testing.T) {
	const lease, pod = "/registry/leases/a", "/registry/pods/a"
	ctx := t.Context()
	var stalled error
	f := open(t, new(memlog.Disk), Options{Sync: func(context.Context, eventlog.Position) error { return stalled }})
	f.put("old", "v")
	stalled = eventlog.ErrUnknown
	errOf := func(_ any, err error) error { return err }
	create := func(compared, key string) error {
		return errOf(f.Txn(ctx, &pb.TxnRequest{
			Compare: []*pb.Compare{{Key: []byte(compared), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{}}},
			Success: []*pb.RequestOp{putOp(key, "v")}, Failure: []*pb.RequestOp{rangeOp(&pb.RangeRequest{Key: []byte(key)})},
		}))
	}
	get := func(key string) error { return errOf(f.Range(ctx, &pb.RangeRequest{Key: []byte(key)})) }
	for _, c := range []struct {
		name      string
		got, want error
	}{
		{"create a pod", create(pod, pod), ErrUnknownOutcome},
		{"create it again", create(pod, pod), ErrUnknownOutcome},
		{"get it", get(pod), ErrUnknownOutcome},
		{"get an older one", get("old"), nil},
		{"create a lease", create(lease, lease), nil},
		{"create it again", create(lease, lease), nil},
		{"put it", errOf(f.Put(ctx, &pb.PutRequest{Key: []byte(lease)})), nil},
		{"get it", get(lease), nil},
		{"grant", errOf(f.LeaseGrant(ctx, 1, 60)), nil},
		{"delete the pod", errOf(f.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(pod)})), ErrUnknownOutcome},
		{"delete it again", errOf(f.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(pod)})), ErrUnknownOutcome},
		{"get it", get(pod), ErrUnknownOutcome},
		{"renew if the pod is gone", create(pod, lease), ErrUnknownOutcome},
		{"expire", errors.Join(errOf(f.LeaseGrant(ctx, 2, 60)), f.LeaseExpire(ctx, 2)), nil},
		{"revoke", errOf(f.LeaseRevoke(ctx, 1)), ErrUnknownOutcome},
		{"revoke again", errOf(f.LeaseRevoke(ctx, 1)), ErrUnknownOutcome},
	} {
		if !errors.Is(c.got, c.want) {
			t.Errorf("%s: %v, want %v", c.name, c.got, c.want)
		}
	}
	if _, _, err := f.ExportLive(ctx); !errors.Is(err, eventlog.ErrUnknown) {
		t.Errorf("a full copy for the continuous backup: %v", err)
	}
}
