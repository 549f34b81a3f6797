package raftpeer

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/grpc/metadata"
)

// A node that has missed the addition of a member gets that entry only if it can answer
// the leader, which may be that member. It may also have to vote for it. So each stream of
// messages names its sender's addresses. Older versions neither send nor read the header.
// The same applies to a node that has missed the leader's change of address.

// headerAddress has a value for each address. It is binary, since a socket's path may be.
const headerAddress = "keelson-address-bin"

// errMoved ends a stream whose header has this node's previous addresses.
var errMoved = errors.New("this node's addresses have changed")

// Advertise sets the addresses of this node, in the form of Set. Streams that open later
// carry them, so that a node that does not know this one yet can answer.
func (ps *Peers) Advertise(addresses ...string) { ps.advertised.Store(&addresses) }

// addresses returns the addresses that this node advertises.
func (ps *Peers) addresses() []string {
	if addresses := ps.advertised.Load(); addresses != nil {
		return *addresses
	}
	return nil
}

// introduce adds the origin, the incarnations and this node's addresses to the headers in ctx.
func (ps *Peers) introduce(ctx context.Context, to uint64) context.Context {
	origin, known := ps.identity(to)
	ctx = metadata.AppendToOutgoingContext(ctx, headerSender, known.Sender, headerReceiver, known.Receiver)
	if origin != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, headerOrigin, origin)
	}
	for _, address := range ps.addresses() {
		ctx = metadata.AppendToOutgoingContext(ctx, headerAddress, address)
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

// follow adds the addresses that leader id advertises to those known for it. The known ones
// stay as a fallback, since a deposed leader's may be the older ones. Set replaces both.
func (ps *Peers) follow(id uint64, addresses []string) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	old := ps.peers[id]
	if old == nil {
		return
	}
	added := slices.DeleteFunc(slices.Clone(addresses), func(a string) bool { return slices.Contains(old.addresses, a) })
	if len(added) == 0 {
		return
	}
	if p, err := ps.dial(id, append(added, old.addresses...)); err == nil { // else the known addresses remain
		ps.peers[id] = p
		ps.retire(old)
	}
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
