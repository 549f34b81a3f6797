package server

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/keelson-io/keelson/internal/auth"
)

const (
	// maxLargeBytes is the default of Config.LargeBytes. A large request that does not fit
	// is rejected. That limits the backlog to what the disk can write in a few seconds, so
	// small requests queued behind it are served in time.
	maxLargeBytes = 256 << 20

	// largeRequest is the size from which a request counts. So clients cannot keep out each
	// other's small requests.
	largeRequest = 64 << 10

	// opBytes is roughly the memory that an operation or a comparison of a transaction
	// takes with its response, however few bytes it had on the wire.
	opBytes = 512
)

// admit passes req to handler if it is small, or if there is room for it.
func (s *Server) admit(ctx context.Context, m *method, req any, handler grpc.UnaryHandler) (any, error) {
	if n := int64(m.bytes(req)); n >= largeRequest {
		user := auth.UserOf(ctx)
		if !s.largeRequests.TryTake(user, n) {
			return nil, rpctypes.ErrGRPCRequestTooManyRequests
		}
		defer s.largeRequests.Free(user, n)
	}
	resp, err := withReservation(ctx, m, req, handler)
	if _, held := resp.(*reservedResponse); held {
		sendUncompressed(ctx)
	}
	return resp, err
}

// sendUncompressed makes sure that the responses are not compressed, even if the client
// compresses its requests. A compressed copy of a large response would outlive its
// reservation.
func sendUncompressed(ctx context.Context) {
	// This fails if nothing would be compressed anyway, as for requests from another node.
	_ = grpc.SetSendCompressor(ctx, encoding.Identity)
}

func putBytes(r *pb.PutRequest) int { return len(r.GetKey()) + len(r.GetValue()) }

func rangeBytes(r *pb.RangeRequest) int { return len(r.GetKey()) + len(r.GetRangeEnd()) }

func deleteBytes(r *pb.DeleteRangeRequest) int { return len(r.GetKey()) + len(r.GetRangeEnd()) }

func txnBytes(r *pb.TxnRequest) int {
	n := opBytes * (len(r.GetCompare()) + len(r.GetSuccess()) + len(r.GetFailure()))
	for _, c := range r.GetCompare() {
		n += len(c.GetKey()) + len(c.GetRangeEnd()) + len(c.GetValue())
	}
	for _, branch := range [][]*pb.RequestOp{r.GetSuccess(), r.GetFailure()} {
		for _, op := range branch { // only one of these is set
			n += rangeBytes(op.GetRequestRange()) + putBytes(op.GetRequestPut()) +
				deleteBytes(op.GetRequestDeleteRange()) + txnBytes(op.GetRequestTxn())
		}
	}
	return n
}

// The fields of transactions on the wire.
const (
	txnCompare protowire.Number = 1
	txnSuccess protowire.Number = 2
	txnFailure protowire.Number = 3
	opNested   protowire.Number = 4
)

// skipTxn reports whether data is a transaction with more operations than maxOps
// allows. Then it makes v a transaction that is refused for this reason, and data need
// not be decoded: an operation of two bytes on the wire may take a hundred in memory.
func skipTxn(data mem.BufferSlice, v any, maxOps int) bool {
	txn, ok := v.(*pb.TxnRequest)
	if !ok || data.Len() < largeRequest || !tooManyOps([][]byte{data.Materialize()}, maxOps) {
		return false
	}
	txn.Compare = make([]*pb.Compare, maxOps+1)
	return true
}

// tooManyOps counts as checkTxnOps does. A message may come in several parts. If a part
// is invalid, everything before that point counts, since the decoder would decode it.
func tooManyOps(parts [][]byte, maxOps int) bool {
	var counts [txnFailure + 1]int
	var ops [][]byte
	for _, part := range parts {
		eachField(part, func(n protowire.Number, value []byte) {
			if n >= txnCompare && n <= txnFailure {
				counts[n]++
			}
			if (n == txnSuccess || n == txnFailure) && len(value) > 2 {
				ops = append(ops, value)
			}
		})
	}
	longest := max(counts[txnCompare], counts[txnSuccess], counts[txnFailure])
	if longest > maxOps {
		return true
	}
	for _, op := range ops {
		var nested [][]byte
		eachField(op, func(n protowire.Number, value []byte) {
			if n == opNested {
				nested = append(nested, value)
			}
		})
		if len(nested) > 0 && tooManyOps(nested, maxOps-longest) {
			return true
		}
	}
	return false
}

// eachField calls see for each field of a message that is a message or a byte string. It
// stops where the message is invalid.
func eachField(message []byte, see func(n protowire.Number, value []byte)) {
	for len(message) > 0 {
		n, kind, size := protowire.ConsumeTag(message)
		if size < 0 {
			return
		}
		message = message[size:]
		if size = protowire.ConsumeFieldValue(n, kind, message); size < 0 {
			return
		}
		if kind == protowire.BytesType {
			value, _ := protowire.ConsumeBytes(message)
			see(n, value)
		}
		message = message[size:]
	}
}
