package ledger

import (
	"cmp"
	"context"
	"encoding/json"
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/purge"
)

func call(ctx context.Context, conn grpc.ClientConnInterface, method string, request any) (s purge.State, _ error) {
	resp := new(wrapperspb.BytesValue)
	if err := conn.Invoke(ctx, method, request, resp, grpc.MaxCallRecvMsgSize(math.MaxInt32)); err != nil {
		return s, err
	}
	err := json.Unmarshal(resp.Value, &s)
	return s, err
}

// List returns a server's purges of some keys. Other servers and earlier releases have only their records below
// purge.Prefix, and show those only to users who may read them.
func List(ctx context.Context, conn grpc.ClientConnInterface, keys pack.Ranges) (purge.List, error) {
	request := new(historypb.VersionsRequest)
	for _, r := range keys {
		wire := &historypb.Range{Key: []byte(cmp.Or(r.From, "\x00"))}
		if r.End != r.From+"\x00" { // a permission for one key covers no range
			wire.RangeEnd = []byte(cmp.Or(r.End, "\x00"))
		}
		request.Ranges = append(request.Ranges, wire)
	}
	s, err := call(ctx, conn, purge.ListMethod, request)
	if err == nil {
		return s.InForce, nil
	}
	resp, _ := pb.NewKVClient(conn).Range(ctx, purge.ListRecords(), grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if status.Code(err) == codes.Unimplemented {
		err = nil
	}
	return purge.DecodeAll(resp.GetKvs()...).Within(keys), err
}

// Exchange tells another node of the progress of all, and returns its state.
func Exchange(ctx context.Context, conn grpc.ClientConnInterface, erased map[string]int64) (purge.State, error) {
	text, _ := json.Marshal(purge.State{Erased: erased}) // it has only plain values
	return call(ctx, conn, purge.ExchangeMethod, wrapperspb.Bytes(text))
}
