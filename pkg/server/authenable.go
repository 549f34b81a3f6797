package server

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/store"
)

// Unlike etcd, keelson refuses to turn authentication on if that would lock out a kube-apiserver, or leave the
// caller no way to turn it off again. The server that gets the request decides, since only it sees the caller's certificate.

// apiServers remembers who has sent kube-apiserver's requests while authentication is off.
type apiServers struct {
	// unsureUntil is when every kube-apiserver from before the start has had time to reconnect. It is zero if there was none.
	unsureUntil time.Time

	mu   sync.Mutex
	seen map[health.Identity]sighting // mu
}

type sighting struct {
	key  string
	conn *connAddr // may be nil
	at   time.Time
}

// note records a request. A client that has disconnected counts until another is seen, as after a restart with new flags.
func (a *apiServers) note(who health.Identity, latest sighting) {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.seen, func(_ health.Identity, s sighting) bool {
		return latest.at.Sub(s.at) >= lockoutRetry || s.conn != nil && s.conn.isClosed()
	})
	if a.seen == nil {
		a.seen = map[health.Identity]sighting{}
	}
	latest.key = cmp.Or(a.seen[who].key, latest.key) // an instance publishes each change of its facts
	a.seen[who] = latest
}

func (a *apiServers) list(now time.Time) (all []health.APIServer) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for who, s := range a.seen {
		if now.Sub(s.at) < lockoutRetry {
			all = append(all, health.APIServer{Identity: who, Key: s.key})
		}
	}
	slices.SortFunc(all, func(a, b health.APIServer) int { return strings.Compare(a.CommonName, b.CommonName) })
	return all
}

// beforeAuth takes the place of withAuth while authentication is off.
func (s *Server) beforeAuth(ctx context.Context, m *method, req any) error {
	if key := apiServerKey(req); key != nil && ctx.Value(peerKey{}) == nil && !isFromGateway(ctx) {
		if !bytes.Contains(key, compactKey) { // a kube-apiserver that may not compact still serves
			s.apiServers.note(s.identityOf(ctx), sighting{string(key), connOf(ctx), time.Now()})
		}
	}
	if m.withoutAuth == nil || ctx.Value(peerKey{}) != nil {
		return nil
	}
	return m.withoutAuth(ctx, s, req)
}

func isFromGateway(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, gatewayKey)) > 0
}

// identityOf returns what the connection of a client says about it.
func (s *Server) identityOf(ctx context.Context) (who health.Identity) {
	if p, _ := peer.FromContext(ctx); p != nil && !isFromGateway(ctx) {
		info, _ := p.AuthInfo.(credentials.TLSInfo)
		who.CommonName, who.HasCertificate = commonName(&info.State)
	}
	who.NamesUser = who.HasCertificate && s.authn.ClientCertAuth
	return who
}

// APIServers returns the kube-apiservers that have recently used this server, while authentication is off.
// A server that has just started may have missed some.
func (s *Server) APIServers() (seen []health.APIServer, justStarted bool) {
	if s.authEnabled() {
		return nil, false
	}
	now := time.Now()
	return s.apiServers.list(now), now.Before(s.apiServers.unsureUntil)
}

// expectAPIServers runs at the start. The data of a node may be behind, so it cannot rule out earlier clients.
func (s *Server) expectAPIServers() {
	if revision, _ := s.data.Newest().Store.Revision(); revision > 1 || s.cfg.Cluster != nil {
		s.apiServers.unsureUntil = time.Now().Add(lockoutRetry)
	}
}

// holdsKubernetes reports whether a kube-apiserver has written to the data. It reads all keys, since any prefix is possible.
func (s *Server) holdsKubernetes(ctx context.Context) (found bool, err error) {
	all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, KeysOnly: true}
	err = s.data.Newest().Store.RangeStream(auth.Internal(ctx), all, func(_ *pb.RangeResponse, pairs store.Pairs) error {
		found = found || slices.ContainsFunc(pairs.Messages(), func(kv *mvccpb.KeyValue) bool { return isAPIServerKey(kv.Key) })
		return ctx.Err()
	})
	return found, err
}

// allAPIServers returns those of all servers. If some may be missing, doubt says why, and what to do.
func (s *Server) allAPIServers(ctx context.Context) (all []health.APIServer, doubt string) {
	all, justStarted := s.APIServers()
	if justStarted {
		doubt = health.JustStarted("this server")
	}
	if s.cfg.OtherAPIServers == nil {
		return all, doubt
	}
	others, otherDoubt := s.cfg.OtherAPIServers(ctx)
	return append(all, others...), cmp.Or(doubt, otherDoubt)
}

// LockoutRisk says why this server would refuse a kube-apiserver once authentication is on, or returns "".
func (s *Server) LockoutRisk() string {
	seen, _ := s.APIServers()
	return apiServerObstacle(s.data.Newest().Store.Auth(), seen)
}

// checkEnable refuses an AuthEnable that would lock someone out.
func checkEnable(ctx context.Context, s *Server, _ any) error {
	if err := s.fence(ctx); err != nil { // the users may have been added through another server
		return err
	}
	users := s.data.Newest().Store.Auth()
	if records, _ := users.Enable(); len(records) == 0 { // the handler answers as etcd does
		return nil
	}
	refuse := func(reason string) error {
		return status.Error(codes.FailedPrecondition, "keelson: authentication stays off: "+reason+" (docs/auth.md)")
	}
	caller := s.identityOf(ctx)
	if why := s.authn.callerObstacle(users, caller); why != "" {
		return refuse("you could not turn it off again, because " + why)
	}
	clients, doubt := s.allAPIServers(ctx)
	if why := apiServerObstacle(users, clients); why != "" {
		return refuse(why)
	}
	if doubt != "" {
		switch found, err := s.holdsKubernetes(ctx); {
		case err != nil:
			return toStatus(ctx, err)
		case found:
			return refuse("keelson cannot tell yet whether a kube-apiserver would be locked out, because " + doubt)
		}
	}
	if why := obstacle(users, caller, auth.Request{Level: auth.RootRole}); why != "" && caller.HasCertificate {
		s.log.Warn("the client that turns authentication on will need root's password, because " + why)
	}
	return nil
}

// callerObstacle says why a caller could not manage the users once authentication is on, or returns "".
func (a *authenticator) callerObstacle(users *auth.State, caller health.Identity) string {
	why := obstacle(users, caller, auth.Request{Level: auth.RootRole})
	named, isUser := users.User(caller.CommonName)
	switch {
	case isUser && named.NoPassword && !caller.NamesUser: // that user was made for this certificate
		return why
	case a.admitsRoot(users):
		return ""
	case caller.HasCertificate:
		return why
	case a.ClientCertAuth: // whoever has the CA can issue root's certificate
		return ""
	case a.kind == auth.NoTokens: // the operator has turned logins off, and can turn them on again
		return ""
	}
	return "root could log in neither with a password nor with a certificate: give root a password, or set --client-cert-auth"
}

// admitsRoot reports whether a user with the role root can get a token.
func (a *authenticator) admitsRoot(users *auth.State) bool {
	if a.kind == auth.JWT {
		if _, err := a.signer.Sign(auth.Root, users.Revision()); errors.Is(err, auth.ErrVerifyOnly) { // another program signs them
			return true
		}
	}
	return a.kind != auth.NoTokens && slices.ContainsFunc(users.Users(), func(name string) bool {
		u, _ := users.User(name)
		return !u.NoPassword && users.HasRole(name, auth.Root)
	})
}

func apiServerObstacle(users *auth.State, clients []health.APIServer) string {
	for _, c := range clients {
		keys := []auth.Access{{Key: []byte(c.Key)}, {Key: []byte(c.Key), Write: true}}
		if why := obstacle(users, c.Identity, auth.Request{Keys: keys}); why != "" {
			return strings.TrimSpace("a kube-apiserver "+c.Where) + " would be locked out, because " + why
		}
	}
	return ""
}

// obstacle says why a client without a token would be refused a request once authentication is on, and how to fix that.
// It returns "" if the client would be served.
func obstacle(users *auth.State, who health.Identity, needs auth.Request) string {
	needs.Caller = auth.Caller{Known: true, User: who.CommonName, Revision: users.Revision()}
	_, isUser := users.User(who.CommonName)
	switch {
	case !who.HasCertificate:
		return "it has no client certificate: connect it over TLS, with the certificate of a user"
	case !who.NamesUser:
		return "certificates name no users on that server: set --client-cert-auth on every server, and restart them"
	case !isUser:
		return fmt.Sprintf("no user is named %q, as the certificate is: add that user, and grant it the role root", who.CommonName)
	case users.IfEnabled().Check(&needs, nil) != nil:
		return fmt.Sprintf("the user %q lacks rights: grant it the role root", who.CommonName)
	}
	return ""
}
