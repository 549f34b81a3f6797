package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"net"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/cluster/forward"
)

// AuthConfig says how clients identify themselves.
type AuthConfig struct {
	Tokens         string // what auth.ParseTokens reads; empty means auth.SimpleTokens
	BcryptCost     int    // 0 means auth.DefaultCost
	ClientCertAuth bool   // the common name of a client's certificate names its user
}

// authenticator holds what the server needs to identify callers.
type authenticator struct {
	AuthConfig
	kind      string // of tokens
	signer    *auth.Signer
	passwords *auth.Passwords
}

func (s *Server) newAuthenticator() (*authenticator, error) {
	l := &authenticator{AuthConfig: s.cfg.Auth}
	l.Tokens = cmp.Or(l.Tokens, auth.SimpleTokens)
	var err error
	if l.kind, l.signer, _, err = auth.ParseTokens(l.Tokens); err != nil {
		return nil, err
	}
	if l.BcryptCost < auth.MinCost || l.BcryptCost > auth.MaxCost { // package embed warns of it
		l.BcryptCost = 0
	}
	l.BcryptCost = cmp.Or(l.BcryptCost, auth.DefaultCost)
	l.passwords = auth.NewPasswords(l.BcryptCost)
	return l, nil
}

// caller is who makes a request.
type caller struct {
	auth.Caller
	refreshed bool // its revision is the current one each time it is identified
	internal  bool // the request is another node's own
}

// callerOf identifies the caller of a request. If another node has passed the request
// on, it names the caller. Otherwise the token does, and without a token the client's
// certificate.
func (s *Server) callerOf(ctx context.Context) (caller, error) {
	if c, ok := ctx.Value(forwardedCallerKey{}).(caller); ok {
		return c, nil
	}
	if ctx.Value(peerKey{}) != nil && forward.IsForwarded(ctx) { // by a node that does not know yet that authentication is on
		return caller{}, auth.ErrOldRevision
	}
	now := s.data.Newest().Store
	revision := now.Auth().Revision() // read before the token is looked up, so that a later change is noticed
	token, sent := tokenOf(ctx)
	switch {
	case !sent:
		return caller{Caller: s.certificateCaller(ctx, revision), refreshed: true}, nil
	case s.authn.kind == auth.JWT:
		c, err := s.authn.signer.Verify(token)
		if err != nil {
			return caller{}, s.invalidToken(ctx, token)
		}
		if c.Revision > revision { // this node may be behind
			if err := s.fence(ctx); err != nil {
				return caller{}, auth.ErrOldRevision
			}
		}
		if s.data.Newest().Store.Auth().Foreign(c) {
			return caller{}, s.invalidToken(ctx, token)
		}
		return caller{Caller: c}, nil
	case s.authn.kind == auth.SimpleTokens:
		if c, ok := now.UseToken(ctx, token); ok {
			return caller{Caller: c, refreshed: true}, nil
		}
	}
	return caller{}, s.invalidToken(ctx, token)
}

func (s *Server) invalidToken(ctx context.Context, token string) error {
	if s.invalidTokenLog.allow(refusalLines, time.Second) {
		s.log.WithField("token-fingerprint", auth.Fingerprint(token)).WithField("remote-addr", addressOf(ctx)).Warn("invalid auth token")
	}
	return auth.ErrInvalidToken
}

// tokenOf returns the token that a client has sent, and whether there is one.
func tokenOf(ctx context.Context) (string, bool) {
	for _, key := range []string{rpctypes.TokenFieldNameGRPC, rpctypes.TokenFieldNameSwagger} {
		if values := metadata.ValueFromIncomingContext(ctx, key); len(values) > 0 {
			return strings.TrimPrefix(values[0], "Bearer "), true
		}
	}
	return "", false
}

// gatewayKey is in the metadata of etcd's gRPC gateways. Their certificate does not
// belong to their client.
const gatewayKey = "grpcgateway-accept"

// certificateCaller returns the user that the client's certificate names, at an auth
// revision. The caller is unknown if no certificate identifies the client.
func (s *Server) certificateCaller(ctx context.Context, revision int64) auth.Caller {
	if who := s.identityOf(ctx); who.NamesUser && ctx.Value(peerKey{}) == nil {
		return auth.Caller{Known: true, User: who.CommonName, Revision: revision}
	}
	return auth.Caller{}
}

func commonName(state *tls.ConnectionState) (string, bool) {
	for _, chain := range state.VerifiedChains {
		if len(chain) > 0 {
			return chain[0].Subject.CommonName, true
		}
	}
	return "", false
}

// IgnoresName reports whether a client of the JSON API may wrongly believe that its
// certificate identifies it. The API accepts only tokens.
func (s *Server) IgnoresName(state *tls.ConnectionState) bool {
	if !s.authn.ClientCertAuth || state == nil || !s.authEnabled() {
		return false
	}
	name, _ := commonName(state)
	return name != ""
}

const (
	gatewayNetwork = "pipe" // of the JSON API's connections, which nobody else can open
	unixAddress    = "unix" // of all clients on unix sockets
)

// addressOf returns the client's address without the port. The client cannot choose it.
func addressOf(ctx context.Context) string {
	p, ok := peer.FromContext(ctx)
	if !ok || p.Addr == nil {
		return ""
	}
	if p.LocalAddr != nil && p.LocalAddr.Network() == "unix" { // the client can bind its end to any name
		return unixAddress
	}
	address := p.Addr.String()
	// The JSON API puts its client's address last.
	if via := metadata.ValueFromIncomingContext(ctx, "x-forwarded-for"); p.Addr.Network() == gatewayNetwork && len(via) > 0 {
		all := strings.Split(via[len(via)-1], ",")
		return strings.TrimSpace(all[len(all)-1])
	}
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}

// tlsPassthrough is the transport credentials for connections whose TLS handshake is
// already done. It passes their TLS state to gRPC.
type tlsPassthrough struct {
	credentials.TransportCredentials
	// admit is told whom the certificate of a connection names; nil on the server for nodes.
	admit func(conn net.Conn, user string) (net.Conn, error)
}

// ServerHandshake implements credentials.TransportCredentials.
func (c tlsPassthrough) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	secure, ok := conn.(interface{ ConnectionState() tls.ConnectionState })
	if !ok {
		return poolReads(signalClose(conn)), nil, nil
	}
	state := secure.ConnectionState()
	if name, named := commonName(&state); named && c.admit != nil {
		var err error
		if conn, err = c.admit(conn, name); err != nil {
			return nil, nil, err
		}
	}
	return poolReads(signalClose(conn)), credentials.TLSInfo{
		State:          state,
		CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity},
	}, nil
}

// Info implements credentials.TransportCredentials.
func (tlsPassthrough) Info() credentials.ProtocolInfo { return credentials.ProtocolInfo{} }

// Clone implements credentials.TransportCredentials.
func (c tlsPassthrough) Clone() credentials.TransportCredentials { return c }

// forwardedCallerKey is the context key of the caller that another node has named.
type forwardedCallerKey struct{}

// encodeCaller encodes the caller of a request for another node. It returns nil if the
// caller was not identified.
func encodeCaller(ctx context.Context) []byte {
	r := auth.RequestOf(ctx)
	switch {
	case r == nil:
		return nil
	case auth.IsInternal(ctx):
		return []byte{2}
	}
	known := byte(0)
	if r.Known {
		known = 1
	}
	return append(binary.AppendVarint([]byte{known}, r.Revision), r.User...)
}

var errCaller = errors.New("a forwarded request has a damaged caller")

func decodeCaller(data []byte) (caller, error) {
	switch {
	case len(data) == 1 && data[0] == 2:
		return caller{internal: true}, nil
	case len(data) < 2 || data[0] > 1:
		return caller{}, errCaller
	}
	revision, n := binary.Varint(data[1:])
	if n <= 0 {
		return caller{}, errCaller
	}
	return caller{Caller: auth.Caller{Known: data[0] == 1, User: string(data[1+n:]), Revision: revision}}, nil
}

// peerKey marks the context of a request to the peer server, where certificates identify
// nodes and not users.
type peerKey struct{}

// peerContext marks ctx as a peer's request, and adds the caller that the peer named, if
// any.
func peerContext(ctx context.Context) (context.Context, error) {
	ctx = context.WithValue(ctx, peerKey{}, true)
	encoded := forward.CallerOf(ctx)
	if encoded == nil {
		return ctx, nil
	}
	asked, err := withCaller(ctx, encoded)
	if err != nil {
		return ctx, status.Error(codes.InvalidArgument, err.Error())
	}
	return asked, nil
}

// withCaller returns ctx with the caller that another node has encoded.
func withCaller(ctx context.Context, encoded []byte) (context.Context, error) {
	c, err := decodeCaller(encoded)
	if err != nil {
		return nil, err
	}
	return context.WithValue(ctx, forwardedCallerKey{}, c), nil
}

// PeerOptions is GRPCOptions for the server that only other nodes of the cluster reach.
// These name the callers of the requests that they pass on.
func (s *Server) PeerOptions() []grpc.ServerOption {
	opts := append([]grpc.ServerOption{
		grpc.ChainUnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
			ctx, err := peerContext(ctx)
			if err != nil {
				return nil, err
			}
			return handler(ctx, req)
		}),
		grpc.ChainStreamInterceptor(func(srv any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
			ctx, err := peerContext(stream.Context())
			if err != nil {
				return err
			}
			return handler(srv, contextStream{stream, ctx})
		}),
	}, s.GRPCOptions()...)
	opts = append(opts, grpc.NumStreamWorkers(peerWorkers))
	return append(opts, grpc.Creds(tlsPassthrough{}))
}
