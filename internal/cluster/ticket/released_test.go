package ticket

import (
	"bytes"
	"context"
	"os"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestReleasedReceipt pins the receipt of a put, as release 0a3d92f3 writes it.
func TestReleasedReceipt(t *testing.T) {
	stored, err := os.ReadFile("testdata/0a3d92f3.receipt")
	testaid.Must(t, err)
	issued := Ticket{Term: 3, Sender: 0xfedcba9876543210, Number: 7}
	previous := &mvccpb.KeyValue{Key: []byte("/k"), Value: []byte("old"), CreateRevision: 2, ModRevision: 2, Version: 1}
	want := &pb.PutResponse{Header: &pb.ResponseHeader{Revision: 3}, PrevKv: previous}

	var found []receipt
	testaid.Must(t, eachReceipt(stored, func(r receipt) { found = append(found, r) }))
	if len(found) != 1 || found[0].Ticket != issued {
		t.Fatalf("got %+v, want one receipt for %+v", found, issued)
	}
	got := new(pb.PutResponse)
	testaid.Must(t, found[0].decode(t.Context(), got, func(_ context.Context, seqs []int64) ([][]byte, error) {
		if !slices.Equal(seqs, []int64{1}) {
			t.Errorf("it refers to the records %d", seqs)
		}
		return [][]byte{[]byte("old")}, nil
	}))
	if !proto.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if again := AppendReceipt(nil, issued, 1, want, []Reference{{Seq: 1, KV: previous}}); !bytes.Equal(again, stored) {
		t.Errorf("the format has changed: %x", again)
	}
}
