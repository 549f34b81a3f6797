package cluster

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/pkg/listen"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// probeTimeout is how long a member has to answer before a cluster is forced.
const probeTimeout = 3 * time.Second

// probeResult is what a member's peer URLs do.
type probeResult int

const (
	probeDown         probeResult = iota
	probeSilent                   // something accepts connections, but does not say what it is
	probeBadTLS                   // one side refuses the other's certificate
	probeRejects                  // a node answers that this one is no member
	probeOtherHistory             // a node answers for a cluster with the same IDs and another origin
	probeAnswers
)

// probe is the outcome of asking one member.
type probe struct {
	member  raftlog.Member
	result  probeResult
	members []raftlog.Member // as it knows them, if it answers
	problem string           // of probeBadTLS and probeRejects
}

type probes []probe

// probeAll asks the other members, and those that their answers name: this node's list may
// be out of date. The node already listens, so of two nodes that are forced at the same
// time at least one sees the other. accepted are addresses that accepted a connection before.
func (n *Node) probeAll(ctx context.Context, members []raftlog.Member, accepted []string) (all probes) {
	for len(members) > 0 {
		first := len(all)
		for _, m := range members {
			if m.ID != n.id.Node && !slices.ContainsFunc(all, func(p probe) bool { return p.member.ID == m.ID }) {
				all = append(all, probe{member: m})
			}
		}
		var asking sync.WaitGroup
		for i := first; i < len(all); i++ {
			asking.Go(func() { n.ask(ctx, &all[i], accepted) })
		}
		asking.Wait()
		members = nil
		for _, p := range all[first:] {
			members = append(members, p.members...)
		}
	}
	return all
}

// ask fills in p. A member is down only if none of its URLs accepts a connection, or if
// another cluster or a node without data answers there.
func (n *Node) ask(ctx context.Context, p *probe, before []string) {
	for _, address := range addresses(p.member.PeerURLs) {
		// A node that refuses the flag itself exits while it is being asked.
		accepted := slices.Contains(before, address) || accepts(ctx, address)
		creds, badTLS := n.credentials(), new(atomic.Pointer[error])
		if creds != nil {
			creds = &probing{TransportCredentials: creds, failed: badTLS}
		}
		asking, cancel := context.WithTimeout(ctx, probeTimeout)
		cluster, members, other, err := raftlog.AskHistory(asking, n.dir, address, creds)
		cancel()
		switch {
		case err == nil && cluster == n.id.Cluster && other:
			p.result, p.problem = probeOtherHistory, ""
			return
		case err == nil && cluster == n.id.Cluster:
			p.result, p.members, p.problem = probeAnswers, members, ""
			return
		case err == nil, status.Code(err) == noDataCode:
		case status.Code(err) == codes.PermissionDenied:
			p.result, p.problem = probeRejects, status.Convert(err).Message()
		case badTLS.Load() != nil && p.result < probeBadTLS:
			p.result, p.problem = probeBadTLS, (*badTLS.Load()).Error()
		default:
			// A node that has moved to the address of a lost member finds its own listener there.
			if !slices.Contains(addresses(n.self.PeerURLs), address) && (accepted || accepts(ctx, address)) {
				p.result = max(p.result, probeSilent)
			}
			n.log.WithError(err).WithField("address", address).Info("a member does not answer")
		}
	}
}

// probing are credentials that keep a TLS error, which gRPC would turn into text.
type probing struct {
	credentials.TransportCredentials
	failed *atomic.Pointer[error]
}

// ClientHandshake implements credentials.TransportCredentials.
func (c *probing) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := c.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if errors.Is(err, listen.ErrHandshake) {
		c.failed.Store(&err)
	}
	return conn, info, err
}

// Clone implements credentials.TransportCredentials.
func (c *probing) Clone() credentials.TransportCredentials {
	return &probing{TransportCredentials: c.TransportCredentials.Clone(), failed: c.failed}
}

// accepting returns the addresses of other members at which anything listens.
func (n *Node) accepting(ctx context.Context, members []raftlog.Member) (found []string) {
	var mu sync.Mutex
	var dialing sync.WaitGroup
	for _, m := range members {
		for _, address := range addresses(m.PeerURLs) {
			dialing.Go(func() {
				if m.ID != n.id.Node && accepts(ctx, address) {
					mu.Lock()
					defer mu.Unlock()
					found = append(found, address)
				}
			})
		}
	}
	dialing.Wait()
	return found
}

// accepts reports whether anything listens at address.
func accepts(ctx context.Context, address string) bool {
	network := "tcp"
	if path, local := strings.CutPrefix(address, "unix:"); local {
		network, address = "unix", path
	}
	conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, network, address)
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

// names lists the members with this result.
func (all probes) names(result probeResult) string {
	var names []string
	for _, p := range all {
		if p.result == result {
			name := strings.TrimSpace(p.member.Name + " at " + strings.Join(p.member.PeerURLs, ","))
			if p.problem != "" {
				name += " (" + p.problem + ")"
			}
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}
