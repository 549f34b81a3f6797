package health

import (
	"fmt"
	"slices"

	"google.golang.org/grpc/connectivity"
)

// unreachable returns the members that this node fails to connect to. It sends no request,
// so a slow member is not mistaken for a broken network.
func (p *Reporter) unreachable() (ids []string) {
	for _, m := range p.Members() {
		if id := FormatID(m.ID); id != p.Self.ID {
			if conn := p.Conn(m.ID); conn != nil && conn.GetState() == connectivity.TransientFailure {
				ids = append(ids, id)
			}
		}
	}
	return ids
}

// Disconnected returns one end of each broken link between the voters that serve. Such a node
// serves through the present leader, but may not reach the next one.
func Disconnected(nodes []Node) (ends []Node) {
	var linked []Node
	for _, n := range nodes {
		switch {
		case !n.Votes() || !n.Serving:
		case slices.ContainsFunc(linked, func(o Node) bool { return n.misses(&o) || o.misses(&n) }):
			ends = append(ends, n)
		default:
			linked = append(linked, n)
		}
	}
	return ends
}

func (n *Node) misses(o *Node) bool { return slices.Contains(n.Unreachable, o.ID) }

// moved reports whether a change of address has cut n off. If all is well, its listed address
// works for the others, as behind NAT.
func (r *Report) moved(n *Node) bool {
	return len(n.MovedTo) > 0 && (!n.Serving || r.count(func(o *Node) bool { return o.misses(n) }) > 0)
}

// judgeLinks finds running voters that cannot reach each other, although the node that was asked reaches both.
func (r *Report) judgeLinks() {
	running := slices.DeleteFunc(slices.Clone(r.Nodes), func(n Node) bool { return n.State != Up || !n.Votes() || r.split(&n) })
	for _, n := range running {
		for _, o := range running {
			if n.misses(&o) && !r.moved(&o) {
				r.add(CodeLink, &n, fmt.Sprintf("%s cannot connect to %s, so they cannot elect a leader together.", n.Label(), o.Label()),
					"After a restart, run keelson status again. Otherwise check the firewall, routes and DNS between them: each node must reach the peer URLs of all others.")
			}
		}
	}
	if r.Tolerates != nil {
		r.Tolerates = new(max(0, *r.Tolerates-len(Disconnected(running))))
	}
}
