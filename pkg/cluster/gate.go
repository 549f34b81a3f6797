package cluster

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/tap"

	"github.com/keelson-io/keelson/pkg/auth"
	"github.com/keelson-io/keelson/pkg/listen"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

const (
	raftService   = "/keelson.raft.v1.Peers/"
	clusterMethod = raftService + "Cluster"

	// recheckPause is how soon a stream of a client ends once users are enabled.
	recheckPause = 100 * time.Millisecond
)

// gate keeps clients off the peer port while users are enabled: one CA may sign both clients
// and nodes, and a node may do anything.
//
// A node has one certificate as server and as client, and the others verify it against its
// peer URL. So every working node passes whyNoNode, whatever address its connections come
// from, and a cluster that ran without the gate runs with it.
type gate struct {
	mu     sync.Mutex
	served map[string]string // mu; the certificates, in DER, that peer URLs have served: their common names
	warned time.Time         // mu
}

// noting are credentials that tell the gate which certificates the members serve.
type noting struct {
	credentials.TransportCredentials
	gate *gate
}

// ClientHandshake implements credentials.TransportCredentials.
func (c *noting) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := c.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if cert := leafOf(info); err == nil && cert != nil {
		c.gate.mu.Lock()
		defer c.gate.mu.Unlock()
		if c.gate.served == nil {
			c.gate.served = make(map[string]string)
		}
		c.gate.served[string(cert.Raw)] = cert.Subject.CommonName
	}
	return conn, info, err
}

// Clone implements credentials.TransportCredentials.
func (c *noting) Clone() credentials.TransportCredentials {
	return &noting{TransportCredentials: c.TransportCredentials.Clone(), gate: c.gate}
}

func leafOf(info credentials.AuthInfo) *x509.Certificate {
	if secure, ok := info.(credentials.TLSInfo); ok && len(secure.State.PeerCertificates) > 0 {
		return secure.State.PeerCertificates[0]
	}
	return nil
}

// gateOptions put the gate before every method of the peer port. There is none without a CA,
// since nobody shows a certificate then, or if the operator has named the nodes.
func (n *Node) gateOptions() []grpc.ServerOption {
	if t := n.set.tls; t.TrustedCAFile == "" || len(t.AllowedCNs)+len(t.AllowedHostnames) > 0 {
		return nil
	}
	return []grpc.ServerOption{grpc.Creds(listen.Accepted()), grpc.InTapHandle(n.admit)}
}

// admit decides on one call. It runs in the connection's reader, and must not block.
func (n *Node) admit(ctx context.Context, call *tap.Info) (context.Context, error) {
	from, _ := peer.FromContext(ctx)
	cert := leafOf(from.AuthInfo)
	if cert == nil {
		return ctx, n.peers.Refusal(call.Header, errors.New("the connection has no certificate"))
	}
	if n.gate.hasServed(cert) {
		return ctx, nil
	}
	if err := n.checkCaller(cert, call.FullMethodName); err != nil {
		if n.gate.mayWarn() {
			n.log.WithError(err).WithField("remote-addr", from.Addr.String()).Warn("refused a request on the peer port")
		}
		return ctx, n.peers.Refusal(call.Header, err)
	}
	// Users may be enabled while the call lasts. The goroutine ends with the call.
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for n.checkCaller(cert, call.FullMethodName) == nil {
			select {
			case <-ctx.Done():
				return
			case <-time.After(recheckPause):
			}
		}
	}()
	return ctx, nil
}

// checkCaller returns why the holder of cert must not call method now.
func (n *Node) checkCaller(cert *x509.Certificate, method string) error {
	users, members := n.users(), n.newest().Members().Members
	// A node that has not caught up does not know whether users are enabled. It needs Raft's
	// messages to catch up.
	unknown := users == nil || len(members) == 0 || n.WaitsFor() != "" && !strings.HasPrefix(method, raftService)
	if !unknown && !users.Enabled() || n.gate.hasServed(cert) {
		return nil
	}
	if len(members) == 0 {
		members = n.joined
	}
	why, name := whyNoNode(cert, slices.Concat(members, n.set.members)), cert.Subject.CommonName
	// A joining node asks for the members before it serves. Every user can list them.
	if why == "" && method != clusterMethod && !n.gate.hasServedName(name) {
		if users == nil {
			why = "no member has served it, and this node cannot look up its users now"
		} else if _, isUser := users.User(name); isUser {
			why = "its common name is a user, and no member has served a certificate with that name"
		}
	}
	if why == "" {
		return nil
	}
	return fmt.Errorf("the certificate %q cannot act as a node: %s. If it is a node's, add the member first, or name all nodes with --peer-cert-allowed-cn", cert.Subject, why)
}

// whyNoNode returns why cert cannot be that of one of members, or "" if it can.
func whyNoNode(cert *x509.Certificate, members []raftlog.Member) string {
	if usages := cert.ExtKeyUsage; len(usages) > 0 && !slices.Contains(usages, x509.ExtKeyUsageServerAuth) && !slices.Contains(usages, x509.ExtKeyUsageAny) {
		return "it lacks the extended key usage serverAuth"
	}
	for _, m := range members {
		for _, address := range addresses(m.PeerURLs) {
			host, _, err := net.SplitHostPort(address)
			if err != nil || strings.HasPrefix(address, "unix:") {
				host = "localhost"
			}
			if cert.VerifyHostname(host) == nil {
				return ""
			}
		}
	}
	return "it is not valid for the peer URL of any member"
}

// users returns the users and roles of this node's data; nil while the data is reopened.
func (n *Node) users() *auth.State {
	over, cancel := context.WithCancel(context.Background())
	cancel() // so that Serving does not wait
	st, err := n.server.Serving(over)
	if err != nil {
		return nil
	}
	return st.Auth()
}

func (g *gate) hasServed(cert *x509.Certificate) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	_, served := g.served[string(cert.Raw)]
	return served
}

// hasServedName lets a node renew its certificate: open connections do not show the new one.
func (g *gate) hasServedName(name string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, served := range g.served {
		if served == name {
			return true
		}
	}
	return false
}

// mayWarn allows one warning a minute.
func (g *gate) mayWarn() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.warned) < time.Minute {
		return false
	}
	g.warned = time.Now()
	return true
}
