package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/net/dialing"
	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// The service behind --join. Its names and messages are a wire format.
const (
	joinService = "keelson.join.v1.Join"

	methodDescribe = "Describe" // every node, also one that has no cluster yet
	methodAdd      = "Add"      // the leader
	methodAsk      = "Ask"      // the leader; as Add, but it only answers
	methodPromote  = "Promote"  // the leader
	methodRemove   = "Remove"   // the leader
	methodResize   = "Resize"   // the leader; it has the messages of roster.Method
	methodSettings = "Settings" // every member
)

// profile is what a node says about itself, both as request and as response.
type profile struct {
	Process  string   `json:"process,omitempty"` // random; ff0d5a77 ignores the Ready of a member without it
	PeerURLs []string `json:"peerURLs,omitempty"`
	Callers  []string `json:"callers,omitempty"` // addresses of the nodes that have called a newcomer, or of a member's detours

	// Format is the newest roster that it reads. It stands for all else that a release has added to the protocol.
	Format int          `json:"format,omitempty"`
	Facts  roster.Facts `json:"facts,omitzero"`

	// Of a node without a cluster.
	Name     string `json:"name,omitempty"`
	Invited  bool   `json:"invited,omitempty"` // see memberfile.Invitation
	Listed   bool   `json:"listed,omitempty"`
	HasData  bool   `json:"hasData,omitempty"`
	Founding bool   `json:"founding,omitempty"`
	Former   uint64 `json:"former,omitempty"` // see memberfile.Seat

	Backup     backupState `json:"backup,omitempty"`
	BackupTime int64       `json:"backupTime,omitempty"` // of backupFound, in Unix milliseconds

	// Of a member.
	Cluster uint64               `json:"cluster,omitempty"`
	History uint64               `json:"history,omitempty"` // raftlog.Log.DataID; 0 if unknown
	ID      uint64               `json:"id,omitempty"`
	Leader  uint64               `json:"leader,omitempty"`
	Members []clusterspec.Member `json:"members,omitempty"`
	MovedTo []string             `json:"movedTo,omitempty"` // see relocate.go
	Ready   bool                 `json:"ready,omitempty"`
	Size    int                  `json:"size,omitempty"` // --cluster-size

	// KnowsNonvoters is true for every member. Without it, a leader of ff0d5a77 takes the member for an older one, and makes no nonvoters.
	KnowsNonvoters bool `json:"knowsStandbys,omitempty"`

	Revision int64                 `json:"revision,omitempty"`
	Recovery *clusterspec.Recovery `json:"recovery,omitempty"`
	Outage   outage                `json:"outage,omitzero"`

	// Only in an answer that keeps a node out. ID is then its former member.
	Refusal string `json:"refusal,omitempty"`
	ForGood bool   `json:"forGood,omitempty"`

	Settings map[string]string `json:"settings,omitempty"` // only in the answer of methodSettings
}

// claimed returns the URLs at which a member says that it is.
func (p profile) claimed() []string {
	if len(p.MovedTo) > 0 {
		return p.MovedTo
	}
	return p.PeerURLs
}

func (p profile) serves() bool {
	untold := p.Process == "" // by an older keelson, which keelson join must not take for a lost node
	return p.Leader != 0 && (p.Ready || untold)
}

func (p profile) String() string { return strings.Join(p.PeerURLs, ",") }

// otherCluster reports whether p and other are members of different clusters.
func (p profile) otherCluster(other profile) bool {
	return p.Cluster != other.Cluster || p.History != 0 && other.History != 0 && p.History != other.History
}

// splitFrom reports whether p and other follow different leaders, and belong to separate lists of
// members. A forced recovery can leave two such clusters, which share their ID and history. The old one still lists the forced node.
func (p profile) splitFrom(other profile) bool {
	if p.Leader == 0 || other.Leader == 0 || p.Leader == other.Leader {
		return false
	}
	strangers := !hasMember(p.Members, other.ID) && !hasMember(other.Members, p.ID)
	return strangers || p.disowns(other) || other.disowns(p)
}

// disowns reports whether p has a member list with neither other nor its leader.
func (p profile) disowns(other profile) bool {
	return len(p.Members) > 0 && !hasMember(p.Members, other.ID) && !hasMember(p.Members, other.Leader)
}

func (p profile) side() clusterspec.Side {
	return clusterspec.Side{Name: p.String(), Member: p.ID, History: p.History, Revision: p.Revision, Recovery: p.Recovery}
}

// plainCredentials differ from Node.credentials in that the gate does not take the callee for a member.
func plainCredentials(certs *listen.Certs) credentials.TransportCredentials {
	if certs == nil {
		return nil
	}
	return certs.Credentials()
}

// call calls a method of joinService at address, which was resolved from named.
func (n *Node) call(ctx context.Context, address, named, method string, request profile) (response profile, err error) {
	limit := joinTimeout
	if method != methodDescribe {
		limit = changeTimeout
	}
	ctx, cancel := dialing.WithTimeout(ctx, limit, address)
	defer cancel()
	err = n.caller().Call(ctx, address, named, "/"+joinService+"/"+method, request, &response)
	switch s, remote := status.FromError(err); {
	case err == nil || !remote:
		return response, err
	case s.Code() == codes.Unimplemented:
		return response, fmt.Errorf("%s is not a peer URL, or its keelson is too old for this request: upgrade it", address)
	case errors.Is(err, rpctypes.ErrGRPCMemberNotFound):
		return response, advice.Tag(fmt.Errorf("%s: %s", address, s.Message()), raftlog.ErrMemberNotFound)
	case errors.Is(err, rpctypes.ErrGRPCUnhealthy):
		return response, advice.Tag(fmt.Errorf("%s: %s", address, s.Message()), raftlog.ErrUnhealthy)
	default:
		return response, fmt.Errorf("%s: %w", address, late(ctx, limit, errors.New(s.Message())))
	}
}

// callAny is call at the first of peerURLs that succeeds.
func (n *Node) callAny(ctx context.Context, peerURLs []string, method string, request profile) (response profile, err error) {
	err = fmt.Errorf("%q has no valid peer URL", peerURLs)
	for _, address := range addresses(peerURLs) {
		if response, err = n.call(ctx, address, address, method, request); err == nil {
			break
		}
	}
	return response, err
}

// description is what an address has answered. A name may lead to several nodes, of which some fail.
type description struct {
	address string
	nodes   []profile
	err     error
}

// survey is the result of asking every node that this one can find to describe itself.
type survey struct {
	members  []profile        // nodes that belong to a cluster
	waiting  []profile        // nodes that do not, each process once
	asked    map[string]bool  // by address, before resolving
	failures map[string]error // by address, before resolving
}

// survey asks the nodes at targets, and the nodes that have called those.
func (n *Node) survey(ctx context.Context, targets []string, self profile) *survey {
	return newSurvey(crawl(targets, byAddress, func(target string) (_ description, callers []string) {
		nodes, err := n.describeAll(ctx, target, self)
		for _, p := range nodes {
			callers = append(callers, p.Callers...)
		}
		return description{target, nodes, err}, callers
	}))
}

func newSurvey(answers []description) *survey {
	s := &survey{asked: map[string]bool{}, failures: map[string]error{}}
	for _, d := range answers {
		s.asked[d.address] = true
		if d.err != nil {
			s.failures[d.address] = d.err
		}
		for _, p := range d.nodes {
			s.add(p)
		}
	}
	for _, nodes := range [][]profile{s.members, s.waiting} { // so that all nodes rank each other alike
		slices.SortFunc(nodes, func(a, b profile) int { return cmp.Compare(a.String(), b.String()) })
	}
	return s
}

func (s *survey) add(p profile) {
	switch at := slices.IndexFunc(s.waiting, func(other profile) bool { return other.Process == p.Process }); {
	case p.Cluster != 0:
		s.members = append(s.members, p)
	case at < 0:
		s.waiting = append(s.waiting, p)
	case p.Founding:
		s.waiting[at] = p
	}
}

// err joins the failures, in a stable order.
func (s *survey) err() error {
	var errs []error
	for _, target := range slices.Sorted(maps.Keys(s.failures)) {
		errs = append(errs, s.failures[target])
	}
	return errors.Join(errs...)
}

// describeAll asks every address that target resolves to. Nodes need to answer on only one of
// IPv4 and IPv6.
func (n *Node) describeAll(ctx context.Context, target string, self profile) (found []profile, err error) {
	all := []string{target}
	if host, _, _ := net.SplitHostPort(target); !strings.HasPrefix(target, "unix:") && net.ParseIP(host) == nil {
		if all, err = addressesOf(ctx, target); err != nil {
			return nil, err
		}
		all = slices.Compact(slices.Sorted(slices.Values(n.inPlaceOfLoopback(all))))
	}
	profiles, errs := make([]profile, len(all)), make([]error, len(all))
	var asking sync.WaitGroup
	for i, address := range all {
		asking.Go(func() { profiles[i], errs[i] = n.call(ctx, address, target, methodDescribe, self) })
	}
	asking.Wait()
	answered := map[bool]bool{} // by whether the address is IPv6
	for i, address := range all {
		if errs[i] == nil {
			found, answered[address[0] == '['] = append(found, profiles[i]), true
		}
	}
	for i, address := range all {
		if len(found) > 0 && !answered[address[0] == '['] {
			errs[i] = nil
		} else if errs[i] != nil && address != target {
			errs[i] = fmt.Errorf("%s resolves to %s: %w", target, address, errs[i])
		}
	}
	return found, errors.Join(errs...)
}

// inPlaceOfLoopback replaces the loopback addresses of a name with this node's listener at that port, unless the node
// listens on loopback. Debian's /etc/hosts maps the machine's own name to 127.0.1.1.
func (n *Node) inPlaceOfLoopback(resolved []string) []string {
	if n.set == nil || slices.ContainsFunc(n.set.listen, endpoint.URL.Loopback) { // a Visitor has no settings
		return resolved
	}
	for i, address := range resolved {
		at, _ := netip.ParseAddrPort(address) // the zero value is no loopback
		for _, u := range n.set.listen {
			own, _ := netip.ParseAddrPort(u.Address)
			if at.Addr().IsLoopback() && own.Port() == at.Port() && !u.Wildcard() {
				resolved[i] = u.Address
			}
		}
	}
	return resolved
}
