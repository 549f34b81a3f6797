package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/startup"
	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/witnessbucket"
	"github.com/keelson-io/keelson/internal/net/dialing"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// resume sets the IDs of a node that has been up before.
func (n *Node) resume(ctx context.Context) error {
	n.id = n.set.identity
	// It may have been stopped before it had written the members. A node that has replaced
	// one of the first members may have the same settings, but has another ID.
	cluster, members := clusterspec.NewMembers(n.set.InitialClusterToken, n.set.members)
	if n.set.InitialClusterState == driver.ClusterStateNew && cluster == n.id.Cluster && hasMember(members, n.id.Node) {
		n.first = members
	}
	return ctx.Err()
}

// deriveIDs derives the IDs of a new cluster from its list of nodes.
func (n *Node) deriveIDs() {
	n.id.Cluster, n.first = clusterspec.NewMembers(n.set.InitialClusterToken, n.set.members)
	for _, m := range n.first {
		if m.Name == n.self.Name {
			n.id.Node = m.ID
		}
	}
}

// bootstrap makes this node one of the first members of --initial-cluster. It must be new: a node that has
// lost its data must not vote with its old ID, nor found a second cluster. The listeners are open.
func (n *Node) bootstrap(ctx context.Context) error {
	n.deriveIDs()
	c := &newcomer{self: profile{Process: rand.Text(), PeerURLs: n.self.PeerURLs, Founding: true}}
	defer n.serveNewcomer(c)() // or nodes that start together would wait for each other's answers
	if len(n.first) == 1 {
		return n.bootstrapAlone(ctx, c)
	}
	var patience time.Duration
	return n.retry(ctx, func() error {
		patience = min(patience+unusedTimeout, maxPatience)
		switch found, at := judgeListed(n.askListed(ctx, patience), clusterspec.Member{ID: n.id.Node, PeerURLs: n.self.PeerURLs}); found {
		case listedUsed:
			return n.errUsed(ctx)
		case listedSilent:
			return fmt.Errorf("%s accepts connections but does not answer, and may know this node as a member: "+
				"if that lasts, restart or stop the process there", at)
		case listedRunning:
			return nil
		}
		// These nodes cannot agree on a founder.
		if err := n.refuseEmpty(ctx, "this node is empty, the backup has data, and no other node of --initial-cluster answers with data. "+
			"If they have their data, start them. If all have lost it, replace --initial-cluster with --join and --cluster-size on every node, "+
			"and one of them restores the backup"); err != nil {
			return err
		}
		return n.checkWitnessUnused(ctx)
	})
}

// askListed asks the other nodes of --initial-cluster for their members.
func (n *Node) askListed(ctx context.Context, patience time.Duration) []listedAnswer {
	return crawl(memberAddresses(without(n.first, n.id.Node)), byAddress, func(address string) (listedAnswer, []string) {
		asking, cancel := dialing.WithTimeout(ctx, patience, address)
		defer cancel()
		_, members, err := n.askCluster(asking, address, false)
		overdue := err != nil && asking.Err() != nil || status.Code(err) == codes.DeadlineExceeded
		return listedAnswer{address: address, members: members, silent: overdue && n.accepts(ctx, address)}, nil
	})
}

// bootstrapAlone is bootstrap for a list of one, which may be older than the cluster's growth, as under kubeadm.
// The node has nobody to ask, so it listens for a call.
func (n *Node) bootstrapAlone(ctx context.Context, c *newcomer) error {
	if hasData, err := n.hasData(ctx); hasData || err != nil {
		return err
	}
	n.awaitCall(ctx, c)
	return n.retry(ctx, func() (err error) {
		if len(c.knownCallers()) == 0 {
			err = n.foundFirst(ctx, c)
		}
		if callers := c.knownCallers(); len(callers) > 0 { // also during a long restore
			return n.rivals.giveWay("this node has been up before: the node at " + callers[0] + " takes this node for a member of its cluster")
		}
		return err
	})
}

// awaitCall gives a running cluster the time to call an empty node whose settings name no other.
func (n *Node) awaitCall(ctx context.Context, c *newcomer) {
	urls := slices.Concat(n.self.PeerURLs, urlStrings(n.set.listen))
	startup.Wait(ctx, "it has no data, and listens for a cluster that counts it as a member")
	pause := pauseForCall(urls, n.set.automatic || n.cfg.Restore != nil || slices.ContainsFunc(urls, n.isAnnounced))
	// Counting the polls keeps a stall of this process from using up the pause.
	const poll = joinPause / 10
	for range pause / poll {
		if len(c.knownCallers()) > 0 || !jobs.Sleep(ctx, poll) {
			return
		}
	}
}

// foundFirst founds a cluster on an empty node whose settings name no other, and which no member has called.
func (n *Node) foundFirst(ctx context.Context, c *newcomer) error {
	if err := cmp.Or(ctx.Err(), n.checkWitnessUnused(ctx)); err != nil {
		return err
	}
	if other := c.callerWithBackup(); other != "" {
		if lost, err := n.lostData(ctx); !lost {
			return cmp.Or(err, fmt.Errorf("this node has no backup, but %s has one: set --join and --cluster-size on every node, "+
				"and that node restores it", other))
		}
	}
	return n.found(ctx)
}

// errUsed: the member has been up before. Without its data it could break promises that
// it made then.
func (n *Node) errUsed(ctx context.Context) error {
	if hasData, _ := n.hasData(ctx); hasData { // it only selects the advice
		return fmt.Errorf("%w: the member with the peer URLs %v has been up before, but this data directory has a separate store, as after a restore without --initial-cluster. "+
			"To restore the cluster, stop all nodes, and run keelson restore with the settings of this one (docs/restore.md#a-cluster). "+
			"To keep the data of the running nodes instead, move this directory aside "+
			"and replace the node (docs/cluster-recovery.md#a-damaged-node)", driver.ErrConfig, n.self.PeerURLs)
	}
	return fmt.Errorf("%w: the member with the peer URLs %v has been up before, but this data directory is empty: bring the member's data back, or remove the member and add it again (etcdctl member remove, then member add --learner), start it with --initial-cluster-state=existing, and promote it", driver.ErrConfig, n.self.PeerURLs)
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

// askToJoin is one try of join. A driver.ErrConfig is an answer.
func (n *Node) askToJoin(ctx context.Context) error {
	var errs []error
	others := slices.DeleteFunc(slices.Clone(n.set.members), func(m clusterspec.Member) bool { return m.Name == n.self.Name })
	for _, address := range memberAddresses(others) { // in turn, since the first answer decides
		id, members, err := n.askMembers(ctx, address)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", address, err))
			continue
		}
		at := slices.IndexFunc(members, n.isSelf)
		if at < 0 {
			return fmt.Errorf("%w: %v", errNotMember, n.self.PeerURLs)
		}
		if !n.set.known && hasBeenUp(members[at]) {
			return n.errUsed(ctx)
		}
		n.id, n.joined = raftlog.Identity{Cluster: id, Node: members[at].ID}, members
		return nil
	}
	if len(errs) == 0 {
		return fmt.Errorf("%w: --initial-cluster names no other node: add a running one, as name=peer-URL", driver.ErrConfig)
	}
	return fmt.Errorf("no node in --initial-cluster has answered, which takes a leader in that cluster: %w", errors.Join(errs...))
}

// isSelf reports whether m is this node, which does not know its id yet.
func (n *Node) isSelf(m clusterspec.Member) bool { return overlap(m.PeerURLs, n.self.PeerURLs) }

// askMembers asks the node at address for its cluster and the members. The answer is
// certain: a majority knows it, or that node and this one are the only voters. In the
// second case nothing was decided without that node, and nothing will be before this
// one joins.
func (n *Node) askMembers(ctx context.Context, address string) (cluster uint64, members []clusterspec.Member, err error) {
	asking, cancel := dialing.WithTimeout(ctx, joinTimeout, address)
	defer cancel()
	cluster, members, err = n.askCluster(asking, address, true)
	if err == nil {
		return cluster, members, nil
	}
	err = late(asking, joinTimeout, err)
	again, cancelAgain := context.WithTimeout(ctx, unusedTimeout)
	defer cancelAgain()
	cluster, members, failed := n.askCluster(again, address, false)
	voters := votersOf(members)
	if failed != nil || len(voters) != 2 || !slices.ContainsFunc(voters, n.isSelf) || !slices.Contains(memberAddresses(voters), address) {
		return 0, nil, err
	}
	return cluster, members, nil
}

// checkWitnessUnused returns why a node must not found a cluster yet. If it is empty, records
// at --witness show that it has lost its data, even while its peer is down.
func (n *Node) checkWitnessUnused(ctx context.Context) error {
	if !n.set.namesWitness() {
		return nil
	}
	if hasData, err := n.hasData(ctx); hasData || err != nil {
		return err
	}
	switch used, err := n.witnessUsed(ctx); {
	case err != nil:
		return fmt.Errorf("this node is empty, and %w", err)
	case used:
		return fmt.Errorf("this node is empty, but --witness %s has the records of a cluster: check --data-dir, and that its disk is mounted. "+
			"If the data is lost, start the other node, and name it in this node's --join; if both have lost it, run keelson restore here. To create a new cluster, set --witness to an empty location", n.set.Witness)
	}
	return nil
}

// checkNotAllWiped is checkWitnessUnused for nodes with --cluster-size, which have all answered, and have no backup.
func (n *Node) checkNotAllWiped(ctx context.Context) error {
	switch used, err := n.witnessUsed(ctx); {
	case err != nil:
		return fmt.Errorf("all nodes are empty, and %w", err)
	case used:
		return fmt.Errorf("all nodes are empty, but --witness %s has the records of a cluster: check --data-dir, and that the disks are mounted. "+
			"If the data is lost, restore a backup on one node. To create an empty cluster, set --witness to an empty location on all nodes", n.set.Witness)
	}
	return nil
}

// witnessUsed reports whether --witness has the records of a cluster.
func (n *Node) witnessUsed(ctx context.Context) (bool, error) {
	slow := time.AfterFunc(waiting.Patience, func() {
		startup.Wait(ctx, "--witness "+n.set.Witness+" does not answer, and may belong to an existing cluster")
		n.log.WithField("witness", n.set.Witness).Warn("waiting for the witness, to check it for an existing cluster")
	})
	defer slow.Stop()
	ctx, cancel := context.WithTimeout(ctx, witnessCallTimeout)
	defer cancel()
	used, err := witnessbucket.Open(n.set.Witness, n.set.s3).HasRecords(ctx)
	if err != nil {
		return false, fmt.Errorf("cannot check whether --witness belongs to an existing cluster: %w. "+
			"Make it available, or, only for a new cluster, start without --witness and add it later", err)
	}
	return used, nil
}
