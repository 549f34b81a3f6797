package raftpeer

import (
	"context"

	"google.golang.org/grpc/metadata"
)

// A node that has missed the addition of a member gets that entry only if it can answer
// the leader, which may be that member. It may also have to vote for it. So each stream of
// messages names its sender's addresses. Older versions neither send nor read the header.

// headerAddress has a value for each address. It is binary, since a socket's path may be.
const headerAddress = "keelson-address-bin"

// Advertise sets the addresses of this node, in the form of Set. Streams that open later
// carry them, so that a node that does not know this one yet can answer.
func (ps *Peers) Advertise(addresses ...string) { ps.advertised.Store(&addresses) }

// introduce adds the origin, the incarnations and this node's addresses to the headers in ctx.
func (ps *Peers) introduce(ctx context.Context, to uint64) context.Context {
	origin, known := ps.identity(to)
	ctx = metadata.AppendToOutgoingContext(ctx, headerSender, known.Sender, headerReceiver, known.Receiver)
	if origin != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, headerOrigin, origin)
	}
	if addresses := ps.advertised.Load(); addresses != nil {
		for _, address := range *addresses {
			ctx = metadata.AppendToOutgoingContext(ctx, headerAddress, address)
		}
	}
	return ctx
}

// learn connects to node id at the addresses that it advertises, unless it is known or
// removed. The member list takes precedence: Set replaces the connection, and Remove ends it.
func (ps *Peers) learn(id uint64, addresses []string) {
	ps.mu.Lock() // held, so that a removal is either seen here or followed by Remove
	defer ps.mu.Unlock()
	if len(addresses) == 0 || ps.closed || id == ps.opt.ID || ps.peers[id] != nil || ps.local().Removed(id) != nil {
		return
	}
	p, err := ps.dial(id, addresses)
	if err != nil {
		ps.opt.Logger.WithError(err).WithField("node", formatID(id)).Warn("a node advertises an address that cannot be used")
		return
	}
	ps.peers[id] = p
}

// identity returns what this node tells node to. Streams already open before there is a Node.
func (ps *Peers) identity(to uint64) (origin string, known Incarnations) {
	if node := ps.local(); node != nil {
		return node.Origin(), node.Incarnations(to)
	}
	return ps.stored(to)
}

// Advertised returns the node that has made the call of ctx and its addresses. There are none
// unless the call is meant for node id of this cluster.
func Advertised(ctx context.Context, cluster, id uint64) (from uint64, addresses []string) {
	from, err := (&Peers{opt: Options{Cluster: cluster, ID: id}}).check(ctx)
	if err != nil {
		return 0, nil
	}
	return from, metadata.ValueFromIncomingContext(ctx, headerAddress)
}
