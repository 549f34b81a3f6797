package raftpeer

import (
	"net"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/net/dialing"
)

// dial returns a connection to the first of addresses, each host:port or
// unix:path, that answers. It does not block.
func dial(from system.Host, addresses []string, creds *recordingCreds, opts ...grpc.DialOption) (*grpc.ClientConn, error) {
	state := resolver.State{}
	for _, address := range addresses {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: address, ServerName: serverName(address)})
	}
	names := manual.NewBuilderWithScheme("node")
	names.InitialState(state)
	return grpc.NewClient(names.Scheme()+":///node", append([]grpc.DialOption{
		grpc.WithResolvers(names), dialing.From(from), grpc.WithTransportCredentials(creds),
	}, opts...)...)
}

// serverName returns the name or address that a node's certificate must have.
func serverName(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil && !strings.HasPrefix(address, "unix:") {
		return host
	}
	return "localhost"
}
