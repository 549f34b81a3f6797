package raftpeer

import (
	"cmp"
	"context"
	"encoding/json"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/net/dialing"
)

// Caller reaches nodes to which there is no lasting connection.
type Caller struct {
	Host        system.Host
	Credentials credentials.TransportCredentials
}

// Call makes one call, with JSON messages, on a new connection to address. The other node's
// certificate is checked against the host of named, from which address was resolved. A failed
// TLS handshake is a listen.ErrHandshake.
func (c Caller) Call(ctx context.Context, address, named, method string, request, response any) error {
	return c.Visit(address, named, func(conn *grpc.ClientConn) error { return Invoke(ctx, conn, method, request, response) })
}

// Visit is Call for any use of the connection.
func (c Caller) Visit(address, named string, use func(*grpc.ClientConn) error) error {
	recorded := recording(c.Credentials)
	conn, err := grpc.NewClient("passthrough:///node", grpc.WithTransportCredentials(recorded), grpc.WithAuthority(serverName(named)),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return dialing.Connect(ctx, c.Host, address) }))
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := use(conn); err != nil {
		return cmp.Or(recorded.failed(), err)
	}
	return nil
}

// Invoke makes one call, with JSON messages, on conn. If response is nil, the answer is discarded.
func Invoke(ctx context.Context, conn *grpc.ClientConn, method string, request, response any) error {
	data, err := json.Marshal(request)
	if err != nil {
		return err
	}
	answer := new(wrapperspb.BytesValue)
	if err := conn.Invoke(ctx, method, wrapperspb.Bytes(data), answer); err != nil || response == nil {
		return err
	}
	return json.Unmarshal(answer.Value, response)
}

// Serve registers a service with these methods.
func Serve(s grpc.ServiceRegistrar, service string, methods ...grpc.MethodDesc) {
	s.RegisterService(&grpc.ServiceDesc{ServiceName: service, Methods: methods}, nil)
}

// Method answers Call and Invoke. Like the transport's own methods, it bypasses the server's interceptors.
func Method[Request, Response any](name string, answer func(context.Context, Request) (Response, error)) grpc.MethodDesc {
	return Unary(name, func(ctx context.Context, decode func(any) error) (any, error) {
		var request Request
		message := new(wrapperspb.BytesValue)
		if err := decode(message); err != nil {
			return nil, err
		}
		if err := json.Unmarshal(message.Value, &request); err != nil {
			return nil, err
		}
		response, err := answer(ctx, request)
		if err != nil {
			return nil, err
		}
		data, err := json.Marshal(response)
		return wrapperspb.Bytes(data), err
	})
}

// CallerAddresses returns the addresses of the node that has opened the Raft stream of ctx,
// whatever its cluster.
func CallerAddresses(ctx context.Context) []string {
	return metadata.ValueFromIncomingContext(ctx, headerAddress)
}
