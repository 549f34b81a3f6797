package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/pkg/listen"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// identify sets the ids of the cluster and of this node.
func (n *Node) identify(ctx context.Context) error {
	cluster, members := raftlog.NewMembers(n.set.InitialClusterToken, n.set.members)
	if n.set.known {
		n.id = n.set.identity
		// It may have been stopped before it had written them. A node that has replaced
		// one of the first members may have the same settings, but has another ID.
		founder := slices.ContainsFunc(members, func(m raftlog.Member) bool { return m.ID == n.id.Node })
		if n.set.InitialClusterState == driver.ClusterStateNew && cluster == n.id.Cluster && founder {
			n.first = members
		}
		return nil
	}
	if n.set.InitialClusterState != driver.ClusterStateNew {
		return n.join(ctx)
	}
	n.first, n.id.Cluster = members, cluster
	for _, m := range members {
		if m.Name == n.self.Name {
			n.id.Node = m.ID
		}
	}
	return n.checkUnused(ctx)
}

// errUsed: the member has been up before. Without its data it could break promises that
// it made then.
func (n *Node) errUsed(ctx context.Context) error {
	if hasData, _ := n.hasData(ctx); hasData { // it only selects the advice
		return fmt.Errorf("%w: the member with the peer URLs %v has been up before, but this data directory has a separate store, as after a restore without --initial-cluster. "+
			"To restore the cluster, stop all nodes, and run keelson snapshot restore on each with --force, --name and --initial-cluster (docs/restore.md#a-cluster). "+
			"To keep the data of the running nodes instead, move this directory aside and replace the node (docs/cluster.md#replace-a-lost-node)", driver.ErrConfig, n.self.PeerURLs)
	}
	return fmt.Errorf("%w: the member with the peer URLs %v has been up before, but this data directory is empty: bring the member's data back, or remove the member and add it again (etcdctl member remove, then member add --learner), start it with --initial-cluster-state=existing, and promote it", driver.ErrConfig, n.self.PeerURLs)
}

// checkUnused makes sure that this node is new, as far as the running nodes know: a
// node that has lost its data must not vote with its old id, nor found a second cluster. The
// members of a restored or grown cluster have other IDs than the flags yield, but the same URLs.
func (n *Node) checkUnused(ctx context.Context) error {
	for _, m := range n.first {
		if m.ID == n.id.Node {
			continue
		}
		for _, address := range addresses(m.PeerURLs) {
			asking, cancel := context.WithTimeout(ctx, unusedTimeout)
			_, members, err := raftlog.AskCluster(asking, address, n.credentials(), false)
			cancel()
			if err != nil {
				continue // it is not up yet: the cluster begins
			}
			for _, known := range members {
				if (known.ID == n.id.Node || n.isSelf(known)) && len(known.ClientURLs) > 0 {
					return n.errUsed(ctx)
				}
			}
		}
	}
	return nil
}

// errNotMember: nobody has added this node, or it was removed.
var errNotMember = fmt.Errorf("%w: the cluster has no member with this node's peer URLs: add it first, with etcdctl member add --learner, and promote it once it runs", driver.ErrConfig)

// join asks the other nodes which ids the cluster has given, and where its
// nodes are, until one answers or ctx ends.
func (n *Node) join(ctx context.Context) error {
	if n.set.automatic {
		return n.resumeJoin(ctx)
	}
	if len(n.set.members) == 0 {
		return fmt.Errorf("%w: this node has not received the cluster's data yet: start it with the same --initial-cluster as before", driver.ErrConfig)
	}
	began := time.Now()
	return n.retry(ctx, func() error {
		err := n.askToJoin(ctx)
		if errors.Is(err, errNotMember) && time.Since(began) < listen.Patience { // it may be added just now
			return errors.New(err.Error())
		}
		return err
	})
}

// askToJoin is one try of join. An driver.ErrConfig is an answer.
func (n *Node) askToJoin(ctx context.Context) error {
	var errs []error
	for _, m := range n.set.members {
		if m.Name == n.self.Name {
			continue
		}
		for _, address := range addresses(m.PeerURLs) {
			id, members, err := n.askMembers(ctx, address)
			if err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", address, err))
				continue
			}
			at := slices.IndexFunc(members, n.isSelf)
			if at < 0 {
				return fmt.Errorf("%w: %v", errNotMember, n.self.PeerURLs)
			}
			if !n.set.known && len(members[at].ClientURLs) > 0 {
				return n.errUsed(ctx)
			}
			n.id, n.joined = raftlog.Identity{Cluster: id, Node: members[at].ID}, members
			return nil
		}
	}
	if len(errs) == 0 {
		return fmt.Errorf("%w: --initial-cluster names no other node: add a running one, as name=peer-URL", driver.ErrConfig)
	}
	return fmt.Errorf("no node in --initial-cluster has answered, which takes a leader in that cluster: %w", errors.Join(errs...))
}

// isSelf reports whether m is this node, which does not know its id yet.
func (n *Node) isSelf(m raftlog.Member) bool {
	return slices.ContainsFunc(m.PeerURLs, func(u string) bool { return slices.Contains(n.self.PeerURLs, u) })
}

// askMembers asks the node at address for its cluster and the members. The answer is
// certain: a majority knows it, or that node and this one are the only voters. In the
// second case nothing was decided without that node, and nothing will be before this
// one joins.
func (n *Node) askMembers(ctx context.Context, address string) (cluster uint64, members []raftlog.Member, err error) {
	asking, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	cluster, members, err = raftlog.AskCluster(asking, address, n.credentials(), true)
	if err == nil {
		return cluster, members, nil
	}
	err = late(asking, joinTimeout, err)
	again, cancelAgain := context.WithTimeout(ctx, unusedTimeout)
	defer cancelAgain()
	cluster, members, failed := raftlog.AskCluster(again, address, n.credentials(), false)
	voters := slices.DeleteFunc(slices.Clone(members), func(m raftlog.Member) bool { return m.Learner })
	if failed != nil || len(voters) != 2 || !slices.ContainsFunc(voters, n.isSelf) ||
		!slices.ContainsFunc(voters, func(m raftlog.Member) bool { return slices.Contains(addresses(m.PeerURLs), address) }) {
		return 0, nil, err
	}
	return cluster, members, nil
}

// late returns err, of a call to another node with a time limit. If the limit was the
// reason, the error says so. The other node knows the limit, too, and may end the call
// a little before ctx does.
func late(ctx context.Context, limit time.Duration, err error) error {
	if deadline, limited := ctx.Deadline(); err != nil && limited && time.Until(deadline) < min(limit/10, time.Second) {
		return fmt.Errorf("no answer within %v: %w", limit, err)
	}
	return err
}

// addresses are where package raftlog reaches a node with these peer URLs.
func addresses(peerURLs []string) (all []string) {
	for _, text := range peerURLs {
		u, err := listen.ParseURL(text)
		switch {
		case err != nil: // such as an earlier keelson let in
		case u.Network() == "unix":
			all = append(all, "unix:"+u.Address)
		default:
			all = append(all, u.Address)
		}
	}
	return all
}
