// Package gateway is etcd's JSON API over HTTP: POST /v3/kv/range and the like,
// each of which becomes a call to a gRPC server, through a pipe in memory:
//
//	JSON ─ Gateway ─ pipe ─ gRPC server
//
// Of the server it knows nothing but etcd's services and the size of a message.
// Its own are the limits on JSON, before it is read (body.go) and until the client
// has read it (reply.go).
//
// # Limits
//
//   - A request may have 4 × (--max-request-bytes plus 512 KiB) and 65,536 objects. A larger one gets HTTP 400.
//   - Its body must arrive within 30 s.
//   - A client must read a response within 30 s plus 1 s per MiB, or its connection is closed.
//   - Requests in flight may take 64 MiB, and unread responses up to 128 MiB. One client address gets half
//     of each. Further requests get HTTP 429.
package gateway

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"go.etcd.io/etcd/api/v3/etcdserverpb/gw"
	electiongw "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb/gw"
	lockgw "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb/gw"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/keelson-io/keelson/internal/base/share"
)

// jsonFactor is the largest JSON value that is read, as a multiple of the
// largest message: base64 needs a third more than the bytes it stands for, names
// and punctuation the rest.
const jsonFactor = 4

// Config says how much a gateway takes. MessageBytes must be set; the zero value
// of everything else means its default.
type Config struct {
	MessageBytes int // the largest message that the gRPC server receives

	// What the requests in flight hold together: their bodies 64 MiB, large
	// responses 512 MiB. The clients of one address get half of each.
	BodyBytes, ReplyBytes int64

	// StreamsLimited means that the gRPC server limits the streams of a connection. Streams
	// and calls that wait then get connections of their own: on the shared one, a single
	// client could use up the limit.
	StreamsLimited bool

	Origins *http.CrossOriginProtection // whose web pages are answered; nil: the server's own

	// IgnoresName reports whether the client of a request with this context would, over
	// gRPC, be the user that its certificate names. Here it would be no user without a
	// token, so the gateway refuses it. Nil: there is no such client.
	IgnoresName func(context.Context) bool
}

// Gateway serves the API. It sets itself up with the first request.
//
// It refuses web pages of other origins unless Config.Origins trusts them: such a page
// could use its visitor's access to a server on the visitor's machine. (etcd allows
// them by default.)
type Gateway struct {
	pipe        *pipeListener
	origins     *http.CrossOriginProtection
	ignoresName func(context.Context) bool
	limited     bool        // Config.StreamsLimited
	limit       int64       // of one JSON value
	bodies      *share.Room // of Config.BodyBytes

	replies      *share.Room // of Config.ReplyBytes
	replyTimeout time.Duration

	mu     sync.Mutex // guards what follows
	conn   *grpc.ClientConn
	mux    *runtime.ServeMux
	closed bool
}

// New returns a gateway. The gRPC server must serve its Listener too.
func New(cfg Config) *Gateway {
	replies := cmp.Or(cfg.ReplyBytes, maxReplyBytes)
	return &Gateway{
		pipe:    newPipeListener(),
		origins: cmp.Or(cfg.Origins, http.NewCrossOriginProtection()),
		limit:   jsonFactor * int64(cfg.MessageBytes),
		// One request of the largest size always fits in a half: base64 makes it longer by a third.
		bodies: share.NewRoom(max(cmp.Or(cfg.BodyBytes, maxBodyBytes), 4*int64(cfg.MessageBytes))),

		ignoresName: cfg.IgnoresName,
		limited:     cfg.StreamsLimited,

		replies:      share.NewRoom(replies),
		replyTimeout: replyTimeout,
	}
}

// Listener is where the gRPC server gets the gateway's connection from.
func (g *Gateway) Listener() net.Listener { return g.pipe }

// Close ends the connection. Requests that come later are answered 503.
func (g *Gateway) Close() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
	_ = g.pipe.Close()
	if g.conn == nil {
		return nil
	}
	err := g.conn.Close()
	g.conn, g.mux = nil, nil
	return err
}

// ServeHTTP implements http.Handler for everything below /v3/ and, as in
// etcd, /v3beta/.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	mux, err := g.open()
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	refuse := func(err error) {
		_, out := runtime.MarshalerForRequest(mux, r)
		runtime.HTTPError(r.Context(), mux, out, w, r, err)
	}
	if g.ignoresName != nil && g.ignoresName(r.Context()) {
		http.Error(w, "CommonName of client sending a request against gateway will be ignored and not used as expected", http.StatusBadRequest)
		return
	}
	if err := g.origins.Check(r); err != nil {
		refuse(status.Error(codes.PermissionDenied, "keelson: "+err.Error()))
		return
	}
	r, address := identify(r)
	if rest, ok := strings.CutPrefix(r.URL.Path, "/v3beta/"); ok {
		r.URL.Path = "/v3/" + rest
	}
	if !streamPaths[r.URL.Path] {
		release, err := readBody(w, r, g.limit, g.bodies, address)
		defer release()
		if err != nil {
			w.Header().Set("Connection", "close")
			refuse(err)
			return
		}
		answer := &reply{w: w, budget: g.replies, address: address}
		defer answer.release()
		r = r.WithContext(context.WithValue(r.Context(), replyKey{}, answer))
	}
	mux.ServeHTTP(w, r)
}

var errClosed = errors.New("the server is stopping")

// open returns what translates requests; the first call makes it.
func (g *Gateway) open() (*runtime.ServeMux, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return nil, errClosed
	}
	if g.mux != nil {
		return g.mux, nil
	}
	opts := []grpc.DialOption{grpc.WithUnaryInterceptor(g.reserveReply)}
	if g.limited {
		opts = append(opts, grpc.WithChainUnaryInterceptor(g.dedicatedCall), grpc.WithStreamInterceptor(g.dedicatedStream))
	}
	conn, err := g.connect(opts...)
	if err != nil {
		return nil, err
	}
	// As in etcd, Grpc-Metadata-* headers reach the server.
	mux := runtime.NewServeMux(runtime.WithLegacyHeaderMatching(), runtime.WithMarshalerOption(runtime.MIMEWildcard, &jsonCodec{
		JSONPb: runtime.JSONPb{
			MarshalOptions:   protojson.MarshalOptions{UseProtoNames: true},
			UnmarshalOptions: protojson.UnmarshalOptions{DiscardUnknown: true},
		},
		limit: g.limit,
	}))
	for _, register := range []func(context.Context, *runtime.ServeMux, *grpc.ClientConn) error{
		gw.RegisterKVHandler, gw.RegisterWatchHandler, gw.RegisterLeaseHandler,
		gw.RegisterClusterHandler, gw.RegisterMaintenanceHandler, gw.RegisterAuthHandler,
		lockgw.RegisterLockHandler, electiongw.RegisterElectionHandler,
	} {
		if err := register(context.Background(), mux, conn); err != nil {
			_ = conn.Close()
			return nil, err
		}
	}
	g.conn, g.mux = conn, mux
	return mux, nil
}
