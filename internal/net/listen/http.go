package listen

import (
	"context"
	"crypto/tls"
	"errors"
	stdlog "log"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/sirupsen/logrus"
	"google.golang.org/grpc"
)

// Limits of connections. There is none on the time of an HTTP request: the
// JSON API has streams.
const (
	httpHeaderTimeout = 10 * time.Second
	httpIdleTimeout   = 2 * time.Minute

	// grpcHandshakeTimeout bounds the time to the first HTTP/2 settings;
	// gRPC's own limit is two minutes.
	grpcHandshakeTimeout = DefaultSniffTimeout

	// maxHeaderBytes bounds the headers of one request, uncompressed. gRPC's
	// own limit is 16 MiB for each of any number of streams, of which a client
	// sends a few KiB.
	maxHeaderBytes = 64 << 10
)

// GRPCOptions are the limits of connections to a gRPC server.
func GRPCOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.WaitForHandlers(true), grpc.ConnectionTimeout(grpcHandshakeTimeout), grpc.MaxHeaderListSize(maxHeaderBytes),
	}
}

// NewHTTPServer returns a server with the limits of connections.
func NewHTTPServer(log *logrus.Entry, handler http.Handler) *http.Server {
	return &http.Server{
		Handler:           handler,
		ReadHeaderTimeout: httpHeaderTimeout,
		IdleTimeout:       httpIdleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		ErrorLog:          stdlog.New(errorLog{log}, "", 0),
		ConnContext:       withTLS,
	}
}

// tlsKey is the key of the TLS connection in a context.
type tlsKey struct{}

// withTLS is for http.Server.ConnContext. net/http sees TLS only where the Mux has
// read nothing of what the connection says.
func withTLS(ctx context.Context, conn net.Conn) context.Context {
	if p, ok := conn.(*peekedConn); ok {
		conn = p.Conn
	}
	if secure, ok := conn.(*tls.Conn); ok {
		return context.WithValue(ctx, tlsKey{}, secure)
	}
	return ctx
}

// TLSState returns that of the connection by which a request to a server of
// NewHTTPServer came, whose context ctx is; nil without TLS.
func TLSState(ctx context.Context) *tls.ConnectionState {
	conn, ok := ctx.Value(tlsKey{}).(*tls.Conn)
	if !ok {
		return nil
	}
	state := conn.ConnectionState()
	return &state
}

// IgnoreClosed drops the error that says that a server was stopped, maybe before its
// goroutine began to serve.
func IgnoreClosed(err error) error {
	if errors.Is(err, http.ErrServerClosed) || errors.Is(err, grpc.ErrServerStopped) {
		return nil
	}
	return err
}

// errorLog takes what net/http logs, which is about single connections.
type errorLog struct{ log *logrus.Entry }

func (e errorLog) Write(p []byte) (int, error) {
	e.log.Debug("http: " + strings.TrimSpace(string(p)))
	return len(p), nil
}
