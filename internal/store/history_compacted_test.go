package store

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/keelson-io/keelson/internal/eventlog/memlog"
)

// TestHistoryPageAfterCompaction: a compaction between two pages deletes a put that its own
// revision superseded. That is no damage.
func TestHistoryPageAfterCompaction(t *testing.T) {
	disk, ctx, all := new(memlog.Disk), t.Context(), []byte{0}
	f := openOn(t, disk, disk.Open(nil), Options{})
	f.put("a", "first")
	if _, err := f.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{
		{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("b"), Value: []byte("brief")}}},
		{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("b"), RangeEnd: all}}},
	}}); err != nil {
		t.Fatal(err)
	}
	_, next, err := f.History(ctx, all, all, 2, 1, false)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Compact(ctx, &pb.CompactionRequest{Revision: next, Physical: true}); err != nil {
		t.Fatal(err)
	}
	if events, _, err := f.History(ctx, all, all, next, 1, false); err != nil || len(events) != 1 || events[0].Type != mvccpb.Event_DELETE {
		t.Errorf("the second page is %v, %v", events, err)
	}
}
