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
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/tap"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

const (
	raftService   = "/keelson.raft.v1.Peers/"
	clusterMethod = raftService + "Cluster"

	// recheckPause is how soon a stream of a client ends once users are enabled, and one
	// of a member once it is removed.
	recheckPause = 100 * time.Millisecond

	// lookPause limits how often refused callers make this node connect to the members.
	lookPause = time.Second
)

// gate keeps clients off the peer port while users are enabled or the node is closed to remote
// clients: one CA may sign both clients and nodes, and a node may do anything.
//
// A node has one certificate as server and as client, and every node connects to every other.
// So a caller is a node if a member has served its certificate, whatever address it calls from.
type gate struct {
	mu      sync.Mutex
	served  map[string]*peerCert // mu; by the certificate in DER
	removed int                  // mu; how many members had been removed at the last prune
	looking bool                 // mu; lookAgain is running
	looked  time.Time            // mu; when it last began

	refusals jobs.Limiter
}

// peerCert is a certificate that a peer URL has served. The gate's mu guards the fields.
type peerCert struct {
	name  string // its common name
	conns int    // open connections on which it was served

	// A member was removed since it was last served, so it counts only while it has
	// connections. Those to a removed member are closed.
	suspect bool
}

// note records that a peer URL has served cert, and returns what to call when the
// connection is closed.
func (g *gate) note(cert *x509.Certificate) (closed func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.served == nil {
		g.served = make(map[string]*peerCert)
	}
	der := string(cert.Raw)
	s := g.served[der]
	if s == nil {
		s = &peerCert{name: cert.Subject.CommonName}
		g.served[der] = s
	}
	s.conns, s.suspect = s.conns+1, false
	return sync.OnceFunc(func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if s.conns--; s.conns == 0 && s.suspect {
			delete(g.served, der)
		}
	})
}

// prune forgets the certificates that removed members may have served, unless it has already
// done so for this number of removals.
func (g *gate) prune(removed int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if removed == g.removed {
		return
	}
	g.removed = removed
	for der, s := range g.served {
		if s.suspect = true; s.conns == 0 {
			delete(g.served, der)
		}
	}
}

// notedConn tells the gate when it is closed.
type notedConn struct {
	net.Conn
	closed func()
}

// Close implements net.Conn.
func (c *notedConn) Close() error {
	c.closed()
	return c.Conn.Close()
}

// noting are credentials that tell the gate which certificates the members serve.
type noting struct {
	credentials.TransportCredentials
	gate   *gate
	failed *atomic.Pointer[error] // receives a TLS error, which gRPC would turn into text
}

// ClientHandshake implements credentials.TransportCredentials.
func (c *noting) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := c.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if errors.Is(err, listen.ErrHandshake) {
		c.failed.Store(&err)
	}
	if cert := leafOf(info); err == nil && cert != nil {
		conn = &notedConn{Conn: conn, closed: c.gate.note(cert)}
	}
	return conn, info, err
}

// Clone implements credentials.TransportCredentials.
func (c *noting) Clone() credentials.TransportCredentials {
	return &noting{TransportCredentials: c.TransportCredentials.Clone(), gate: c.gate, failed: c.failed}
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
	if err := n.checkCaller(cert, call.FullMethodName); err != nil {
		n.lookAgain(func() {
			// --join often names this node, and rivals.watch needs no answer from it.
			own := cert.Equal(n.certs.Client().Certificates[0].Leaf)
			if !own && !n.gate.hasServed(cert) && n.gate.refusals.Allow("", time.Minute) {
				n.log.WithError(err).WithField("remote-addr", from.Addr.String()).Warn("refused a request on the peer port")
			}
		})
		return ctx, n.peers.Refusal(call.Header, err)
	}
	// Users may be enabled, or the caller removed, while the call lasts. The goroutine ends
	// with the call.
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for jobs.Sleep(ctx, recheckPause) {
			if n.checkCaller(cert, call.FullMethodName) != nil {
				return
			}
		}
	}()
	return ctx, nil
}

// checkCaller returns why the holder of cert must not call method now.
func (n *Node) checkCaller(cert *x509.Certificate, method string) error {
	known := n.newest().Members()
	n.gate.prune(len(known.Removed))
	if n.gate.hasServed(cert) {
		return nil
	}
	users, members := n.users(), known.Members
	// A node that has not caught up does not know whether users are enabled. It needs Raft's
	// messages to catch up.
	unknown := users == nil || len(members) == 0 || n.WaitsFor() != "" && !strings.HasPrefix(method, raftService)
	if !unknown && !users.Enabled() && !n.closedToClients() {
		return nil
	}
	if len(members) == 0 {
		members = n.joined
	}
	why := whyNoNode(cert, slices.Concat(members, n.set.members))
	if why == "" {
		// A joining node asks for the members before it serves. Every user can list them.
		if method == clusterMethod || n.gate.hasServedName(cert.Subject.CommonName) && whyNoNode(cert, members) == "" {
			return nil
		}
		why = "no current member has served it, or a certificate with its common name"
	}
	return fmt.Errorf("the certificate %q cannot act as a node: %s. If it is a node's, add the member first (etcdctl member add --learner), or name all nodes with --peer-cert-allowed-cn", cert.Subject, why)
}

// closedToClients reports whether the peer port is the only way in from the network, as during
// a password reset. Otherwise a client gains nothing there while authentication is off.
func (n *Node) closedToClients() bool {
	return n.cfg.LocalClients && slices.ContainsFunc(n.set.listen, func(u endpoint.URL) bool { return u.Network() != "unix" })
}

// lookAgain connects to the members in the background to see what they serve now, and then
// calls done. A refused caller may have just started, have changed its certificate's name, or
// have been added while this node was down. It does nothing if it is running or has just run.
func (n *Node) lookAgain(done func()) {
	g := &n.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.looking || time.Since(g.looked) < lookPause {
		return
	}
	g.looking, g.looked = true, time.Now()
	n.visits.Go(func() {
		known := n.newest().Members()
		n.visit(known)
		g.mu.Lock()
		// If one of them was removed meanwhile, the next call prunes again.
		g.looking, g.removed = false, len(known.Removed)
		g.mu.Unlock()
		done()
	})
}

// visit connects to the members, and to those that their answers name, so that the gate
// notes their certificates.
func (n *Node) visit(known raftlog.Members) {
	ctx, cancel := context.WithTimeout(context.Background(), unusedTimeout)
	defer cancel()
	others := func(members []clusterspec.Member) []string {
		return memberAddresses(without(without(members, known.Removed...), n.id.Node))
	}
	crawl(others(known.Members), byAddress, func(address string) (_ struct{}, more []string) {
		if cluster, members, err := n.askCluster(ctx, address, false); err == nil && cluster == n.id.Cluster {
			more = others(members)
		}
		return struct{}{}, more
	})
}

// whyNoNode returns why cert cannot be that of one of members, or "" if it can.
func whyNoNode(cert *x509.Certificate, members []clusterspec.Member) string {
	if usages := cert.ExtKeyUsage; len(usages) > 0 && !slices.Contains(usages, x509.ExtKeyUsageServerAuth) && !slices.Contains(usages, x509.ExtKeyUsageAny) {
		return "it lacks the extended key usage serverAuth"
	}
	for _, address := range memberAddresses(members) {
		host, _, err := net.SplitHostPort(address)
		if err != nil || strings.HasPrefix(address, "unix:") {
			host = "localhost"
		}
		if cert.VerifyHostname(host) == nil {
			return ""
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
	return g.served[string(cert.Raw)] != nil
}

// hasServedName lets a node renew its certificate: open connections do not show the new one.
func (g *gate) hasServedName(name string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range g.served {
		if s.name == name {
			return true
		}
	}
	return false
}
