package cluster

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/net/dialing"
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
	member  clusterspec.Member
	result  probeResult
	members []clusterspec.Member // as it knows them, if it answers
	problem string               // of probeBadTLS and probeRejects
}

type probes []probe

// probeCluster looks for the other nodes of a cluster that is about to be forced.
func (n *Node) probeCluster(ctx context.Context, members raftlog.Members) probes {
	// A node that was forced a moment earlier refuses and exits while this one listens for callers.
	accepted := n.accepting(ctx, members.Members)
	var callers []clusterspec.Member
	if len(members.Members)+len(members.Removed) > 1 {
		listening, cancel := context.WithTimeout(ctx, callersTime)
		callers = n.callers(listening)
		cancel()
	}
	return n.probeAll(ctx, slices.Concat(members.Members, callers), accepted)
}

// probeAll asks the other members, and those that their answers name: this node's list may
// be out of date. The node already listens, so of two nodes that are forced at the same
// time at least one sees the other. accepted are addresses that accepted a connection before.
func (n *Node) probeAll(ctx context.Context, members []clusterspec.Member, accepted []string) probes {
	byID := func(m clusterspec.Member) uint64 { return m.ID }
	return crawl(without(members, n.id.Node), byID, func(m clusterspec.Member) (probe, []clusterspec.Member) {
		p := n.probe(ctx, m, accepted)
		return p, without(p.members, n.id.Node)
	})
}

// probe asks m. A member is down only if none of its URLs accepts a connection, or if
// another cluster or a node without data answers there.
func (n *Node) probe(ctx context.Context, m clusterspec.Member, before []string) probe {
	p := probe{member: m}
	for _, address := range addresses(m.PeerURLs) {
		// A node that refuses the flag itself exits while it is being asked.
		accepted := slices.Contains(before, address) || n.accepts(ctx, address)
		var badTLS atomic.Pointer[error]
		asking, cancel := context.WithTimeout(ctx, probeTimeout)
		var members []clusterspec.Member
		info, err := raftpeer.Caller{Host: n.host, Credentials: n.reportingCredentials(&badTLS)}.AskCluster(asking, address, false, &members)
		cancel()
		switch {
		case err == nil && info.Cluster == n.id.Cluster && raftlog.HasOtherHistory(n.dir, info.Origin):
			return probe{member: m, result: probeOtherHistory}
		case err == nil && info.Cluster == n.id.Cluster:
			return probe{member: m, result: probeAnswers, members: members}
		case err == nil, status.Code(err) == noDataCode:
		case status.Code(err) == codes.PermissionDenied:
			p.result, p.problem = probeRejects, status.Convert(err).Message()
		case badTLS.Load() != nil && p.result < probeBadTLS:
			p.result, p.problem = probeBadTLS, (*badTLS.Load()).Error()
		default:
			// A node that has moved to the address of a lost member finds its own listener there.
			if !slices.Contains(addresses(n.self.PeerURLs), address) && (accepted || n.accepts(ctx, address)) {
				p.result = max(p.result, probeSilent)
			}
			n.log.WithError(err).WithField("address", address).Info("a member does not answer")
		}
	}
	return p
}

// accepting returns the addresses of other members at which anything listens.
func (n *Node) accepting(ctx context.Context, members []clusterspec.Member) []string {
	return slices.Concat(crawl(memberAddresses(without(members, n.id.Node)), byAddress, func(address string) (open, _ []string) {
		if n.accepts(ctx, address) {
			open = []string{address}
		}
		return open, nil
	})...)
}

// accepts reports whether anything listens at address.
func (n *Node) accepts(ctx context.Context, address string) bool {
	return dialing.Accepts(ctx, n.host, address, time.Second)
}

// askCluster is raftlog.AskCluster from this node.
func (n *Node) askCluster(ctx context.Context, address string, certain bool) (cluster uint64, members []clusterspec.Member, err error) {
	info, err := n.asMember().AskCluster(ctx, address, certain, &members)
	if err != nil {
		return 0, nil, err
	}
	return info.Cluster, members, nil
}

// asMember makes calls with the credentials of the node's lasting connections.
func (n *Node) asMember() raftpeer.Caller {
	return raftpeer.Caller{Host: n.host, Credentials: n.credentials()}
}

// caller makes the calls that need no membership.
func (n *Node) caller() raftpeer.Caller {
	return raftpeer.Caller{Host: n.host, Credentials: plainCredentials(n.certs)}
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
