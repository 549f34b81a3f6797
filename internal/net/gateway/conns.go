package gateway

import (
	"context"
	"math"
	"net"
	"net/http"

	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// connect returns a new connection to the gRPC server.
func (g *Gateway) connect(opts ...grpc.DialOption) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///keelson", append(opts,
		grpc.WithContextDialer(g.pipe.dial),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)))...)
}

// dedicatedStream gives a stream a dedicated connection for the duration of its HTTP
// request. See Config.StreamsLimited.
func (g *Gateway) dedicatedStream(ctx context.Context, desc *grpc.StreamDesc, _ *grpc.ClientConn, method string, _ grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	conn, err := g.connect()
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	return conn.NewStream(ctx, desc, method, opts...)
}

// dedicatedCall is dedicatedStream for the calls that wait for other clients.
func (g *Gateway) dedicatedCall(ctx context.Context, method string, req, resp any, shared *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	if method != v3lockpb.Lock_Lock_FullMethodName && method != v3electionpb.Election_Campaign_FullMethodName {
		return invoke(ctx, method, req, resp, shared, opts...)
	}
	conn, err := g.connect()
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	return conn.Invoke(ctx, method, req, resp, opts...)
}

// identify returns a copy of r whose client cannot choose its address, and that address.
// The server limits password attempts by it, and gets it in X-Forwarded-For.
func identify(r *http.Request) (*http.Request, string) {
	address, _, err := net.SplitHostPort(r.RemoteAddr)
	// A client on a unix socket can bind its own end to any name.
	if local, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr); err != nil || ok && local.Network() == "unix" {
		address = "unix"
	}
	r = r.Clone(r.Context())
	r.RemoteAddr = net.JoinHostPort(address, "0")
	r.Header.Del("X-Forwarded-For")
	r.Header.Del("Grpc-Metadata-X-Forwarded-For")
	return r, address
}
