package remote

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/base/waiting"
)

// waits reports the calls of a client that take long. clientv3 waits for a connection
// without a limit, and silently retries a hundred times; each attempt passes through here.
type waits struct {
	server     string
	leaderless bool // the client has settled for local data, so it waits for no leader

	mu      sync.Mutex
	failing time.Time // mu; since when attempts fail; zero if the last one was answered
	reason  string    // mu
}

func (w *waits) options() []grpc.DialOption {
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(w.unary), grpc.WithChainStreamInterceptor(w.stream)}
}

func (w *waits) begin(ctx context.Context) *waiting.Wait {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.failing.IsZero() {
		return waiting.For(ctx, Awaited(w.server))
	}
	return waiting.Since(ctx, w.failing, fmt.Sprintf("%s, which is unavailable: %s", w.server, w.reason))
}

// Awaited describes a server that does not answer, to complete "waiting for".
func Awaited(server string) string {
	return "an answer from " + server + ": the server is down, paused or busy, or has lost its leader or database"
}

func (w *waits) unary(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	began, wait := time.Now(), w.begin(ctx)
	err := invoke(ctx, method, req, reply, conn, opts...)
	wait.End()
	if read, ok := req.(*pb.RangeRequest); ok && read.Serializable && w.leaderless && errors.Is(err, rpctypes.ErrGRPCNoLeader) {
		return ErrNoLocalData
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if status.Code(err) != codes.Unavailable {
		w.failing = time.Time{}
	} else if w.reason = status.Convert(err).Message(); w.failing.IsZero() {
		w.failing = began
	}
	return err
}

func (w *waits) stream(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	defer w.begin(ctx).End()
	stream, err := open(ctx, desc, conn, method, opts...)
	if err != nil || desc.ClientStreams { // watches and keep-alives are idle by design
		return stream, err
	}
	return awaitedStream{stream, func() *waiting.Wait { return w.begin(ctx) }}, nil
}

type awaitedStream struct {
	grpc.ClientStream
	begin func() *waiting.Wait
}

// RecvMsg implements grpc.ClientStream.
func (s awaitedStream) RecvMsg(m any) error {
	defer s.begin().End()
	return s.ClientStream.RecvMsg(m)
}
