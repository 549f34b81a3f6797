// Package dialing applies package lookup to the endpoints of servers and peers: a URL, host:port or unix:path.
package dialing

import (
	"context"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http/httpproxy"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/net/lookup"
)

func split(endpoint string) (network, address string) {
	switch scheme, rest, _ := strings.Cut(endpoint, ":"); {
	case scheme == "unix", scheme == "unixs":
		return "unix", strings.TrimPrefix(rest, "//")
	case strings.HasPrefix(rest, "//"):
		return "tcp", strings.Trim(rest, "/")
	}
	return "tcp", endpoint
}

// Connect connects to endpoint, without a proxy or TLS.
func Connect(ctx context.Context, from system.Host, endpoint string) (net.Conn, error) {
	network, address := split(endpoint)
	return (&lookup.Dialer{From: from}).DialContext(ctx, network, address)
}

// From makes a gRPC client use Connect.
func From(from system.Host) grpc.DialOption {
	return grpc.WithContextDialer(func(ctx context.Context, endpoint string) (net.Conn, error) { return Connect(ctx, from, endpoint) })
}

func await(ctx context.Context, endpoints []string) error {
	addresses := make([]string, len(endpoints))
	for i, endpoint := range endpoints {
		if network, address := split(endpoint); network == "tcp" {
			addresses[i] = address
		}
	}
	return lookup.Await(ctx, addresses...)
}

// WithTimeout returns a context for a call to endpoints, whose timeout begins after their lookup.
func WithTimeout(ctx context.Context, limit time.Duration, endpoints ...string) (context.Context, context.CancelFunc) {
	_ = await(ctx, endpoints) // Connect reports the error
	return context.WithTimeout(ctx, limit)
}

// Accepts reports whether anything accepts a connection at endpoint within limit.
func Accepts(ctx context.Context, from system.Host, endpoint string, limit time.Duration) bool {
	network, address := split(endpoint)
	conn, err := (&lookup.Dialer{From: from, Timeout: limit}).DialContext(ctx, network, address)
	if err == nil {
		_ = conn.Close() // nothing was sent
	}
	return err == nil
}

// Proxied reports whether a gRPC client reaches endpoint through a proxy. It uses HTTPS_PROXY even without TLS.
func Proxied(endpoint string) bool {
	network, address := split(endpoint)
	proxy, _ := httpproxy.FromEnvironment().ProxyFunc()(&url.URL{Scheme: "https", Host: address})
	return network == "tcp" && proxy != nil
}

// ClientOption makes an etcd client use Connect, unless that would bypass a proxy.
func ClientOption(from system.Host, endpoints []string) grpc.DialOption {
	if slices.ContainsFunc(endpoints, Proxied) {
		return grpc.EmptyDialOption{}
	}
	return From(from)
}

// AwaitClient is lookup.Await for a client with ClientOption. A proxy looks names up itself.
func AwaitClient(ctx context.Context, endpoints []string) error {
	if slices.ContainsFunc(endpoints, Proxied) {
		return nil
	}
	return await(ctx, endpoints)
}
