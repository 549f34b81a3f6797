package gateway

import (
	"context"
	"net/http"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/base/share"
)

const (
	// largeReply is the size from which a response counts, as a message.
	largeReply = 64 << 10

	// maxReplyBytes is the default of Config.ReplyBytes: what the large JSON
	// responses in flight hold together, each until its client has read it. One
	// larger than all of it is sent alone. (The server's budget of responses ends
	// where gRPC has handed them to the gateway.)
	maxReplyBytes = 512 << 20

	// replyFactor is the memory of a response, as a message and as JSON, in multiples
	// of its size: base64 and a growing buffer take more.
	replyFactor = 4

	// A client has replyTimeout to read a large response, and a second more for
	// each replyRate bytes.
	replyTimeout = 30 * time.Second
	replyRate    = 1 << 20
)

// reply is the answer to a JSON request that is not a stream.
type reply struct {
	w       http.ResponseWriter
	budget  *share.Room
	address string // of the client
	held    int64
}

type replyKey struct{}

// reserveReply reserves memory for a large response before it is converted to JSON, or
// fails.
func (g *Gateway) reserveReply(ctx context.Context, method string, req, resp any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	if err := invoke(ctx, method, req, resp, conn, opts...); err != nil {
		return err
	}
	r, isReply := ctx.Value(replyKey{}).(*reply)
	m, isMessage := resp.(proto.Message)
	if !isReply || !isMessage {
		return nil
	}
	size := int64(proto.Size(m))
	if size < largeReply {
		return nil
	}
	n := size * replyFactor
	if !r.budget.TryTake(r.address, n) {
		return rpctypes.ErrGRPCRequestTooManyRequests
	}
	r.held = n
	// Where a deadline cannot be set there is no connection to wait for.
	_ = http.NewResponseController(r.w).SetWriteDeadline(time.Now().Add(g.replyTimeout + time.Duration(size/replyRate)*time.Second))
	return nil
}

// release is called when the response was written, or could not be.
func (r *reply) release() {
	if r.held > 0 {
		r.budget.Free(r.address, r.held)
		_ = http.NewResponseController(r.w).SetWriteDeadline(time.Time{})
	}
}
