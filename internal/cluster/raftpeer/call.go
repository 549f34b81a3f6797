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
)

// Call makes one call, with JSON messages, on a new connection to address. The other node's
// certificate is checked against the host of named, from which address was resolved. A failed
// TLS handshake is a listen.ErrHandshake.
func Call(ctx context.Context, address, named string, creds credentials.TransportCredentials, method string, request, response any) error {
	data, err := json.Marshal(request)
	if err != nil {
		return err
	}
	recorded := recording(creds)
	conn, err := grpc.NewClient("passthrough:///node", grpc.WithTransportCredentials(recorded), grpc.WithAuthority(serverName(named)),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return connect(ctx, address) }))
	if err != nil {
		return err
	}
	defer conn.Close()
	answer := new(wrapperspb.BytesValue)
	if err := conn.Invoke(ctx, method, wrapperspb.Bytes(data), answer); err != nil {
		return cmp.Or(recorded.failed(), err)
	}
	return json.Unmarshal(answer.Value, response)
}

// Handler serves Call. Like the transport's own methods, it bypasses the server's interceptors.
func Handler[Request, Response any](answer func(context.Context, Request) (Response, error)) grpc.MethodHandler {
	return unary(func(ctx context.Context, decode func(any) error) (any, error) {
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
