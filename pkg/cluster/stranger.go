package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/cluster/witnessbucket"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/durable"
)

const (
	// foundingTime is how long a cluster of one that began empty is not yet established.
	foundingTime = 10 * time.Minute

	// Headers of Raft's streams. A cluster has an origin once it has committed something.
	headerCluster, headerOrigin = "keelson-cluster", "keelson-origin"

	wayBack = `check --data-dir, and that its disk is mounted; if the data is lost, or the node was to join, move this data directory aside, and follow "Replace the damaged node" in docs/cluster.md`
)

// strangerOptions protect a cluster from its first node after that node has lost its data.
// If its settings name only itself, it has nobody to ask, and begins again under its old IDs.
// The other nodes would pass writes to it and acknowledge them, and Raft could take its
// entries for theirs. So a node that has never had other members serves no node, and fails
// when one of them takes it for a member.
func (n *Node) strangerOptions(failed func(error)) []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(func(ctx context.Context, req any, call *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
			if err := n.refuseStranger(ctx, call.FullMethod, failed); err != nil {
				return nil, err
			}
			return handler(ctx, req)
		}),
		grpc.ChainStreamInterceptor(func(srv any, s grpc.ServerStream, call *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
			if err := n.refuseStranger(s.Context(), call.FullMethod, failed); err != nil {
				return err
			}
			return handler(srv, s)
		}),
	}
}

func (n *Node) refuseStranger(ctx context.Context, method string, failed func(error)) error {
	if !n.alwaysAlone() {
		if origin := metadata.ValueFromIncomingContext(ctx, headerOrigin); len(origin) == 1 && n.newest().OtherHistory(origin[0]) && n.noteStray() {
			n.log.Error(`a node of another cluster takes this node for one of its members: the two have different histories. Keep every data directory, and see "Nodes that started empty" in docs/cluster.md`)
		}
		return nil
	}
	from, known := n.peers.Caller(ctx)
	// A node that is replaying its log may not have reached the other members yet.
	waiting, cancel := context.WithTimeout(ctx, n.set.ElectionTimeout)
	defer cancel()
	head, err := n.newest().Head(waiting)
	if !n.alwaysAlone() {
		return nil
	}
	if !known && strings.HasPrefix(method, raftService) {
		if err == nil {
			failed(n.claimed(ctx, head == 0))
		}
		return nil // the handler refuses it, and says why
	}
	if err == nil && known {
		failed(n.giveWay(fmt.Sprintf("node %x takes this node for a member of its cluster, but this node has never had other members", from)))
	}
	return status.Error(codes.Unavailable, "this node has no other members: it may have lost its data")
}

// claimed handles a call from a node of another cluster. Either this node has lost its data
// and founded a cluster at its old address, or the caller is a stray. A stray must not stop
// an established cluster. So the result, with which the node stops, is nil unless the node
// has no writes, or the caller's cluster has been running and either shares this node's
// token, which no stray does, or this node has only just begun empty.
func (n *Node) claimed(ctx context.Context, unwritten bool) error {
	md, _ := metadata.FromIncomingContext(ctx)
	cluster := md.Get(headerCluster)
	if len(cluster) != 1 {
		return nil
	}
	what := fmt.Sprintf("a node of cluster %.16s takes this node for one of its members, but this node has founded a cluster of its own", cluster[0])
	young := !n.founded.IsZero() && time.Since(n.founded) < foundingTime
	if unwritten || (young || n.set.TokenFile != "") && len(md.Get(headerOrigin)) > 0 {
		return n.giveWay(what)
	}
	if n.noteStray() {
		n.log.Errorf("%s, and keeps serving it. If this node belongs to the other cluster, stop it now: its writes never reach that cluster. Then %s. Otherwise stop the other cluster's nodes, or remove this address from their members", what, wayBack)
	}
	return nil
}

// noteStray records a call from another cluster for keelson status, and reports whether to log it.
func (n *Node) noteStray() bool {
	n.strayAt.Store(new(time.Now()))
	now, last := time.Now().Unix(), n.strayLog.Load()
	return now-last >= 60 && n.strayLog.CompareAndSwap(last, now)
}

// giveWay returns the error with which the node stops, and refuses later starts.
func (n *Node) giveWay(what string) error {
	n.claiming.Lock()
	defer n.claiming.Unlock()
	return errors.Join(n.errClaimed(what), durable.Write(filepath.Join(n.dir, layout.Claimed), []byte(what)))
}

func (n *Node) errClaimed(what string) error {
	return fmt.Errorf("%w: %s. Either it started with an empty data directory, or you rescued it and an old node has started again. Writes that it has taken are only in %s. To keep this node's cluster, as after a rescue, stop the other cluster's nodes, and delete %s. To return to the other cluster instead, %s",
		driver.ErrConfig, what, n.dir, filepath.Join(n.dir, layout.Claimed), wayBack)
}

// checkClaimed refuses a start after giveWay has stopped the node, and notes an empty start.
func (n *Node) checkClaimed() error {
	if what, err := os.ReadFile(filepath.Join(n.dir, layout.Claimed)); err == nil {
		return n.errClaimed(string(what))
	}
	if !n.set.known && !sqlite.IsDatabase(filepath.Join(n.dir, sqlite.FileName)) {
		n.founded = time.Now()
	}
	return nil
}

// checkWitnessUnused returns why a node must not found a cluster of one yet. If it is empty, records
// at --witness show that it has lost its data, even while its peer is down.
func (n *Node) checkWitnessUnused(ctx context.Context) error {
	if n.set.known || len(n.set.members) != 1 || !n.set.namesWitness() {
		return nil
	}
	if hasData, err := n.hasData(ctx); hasData || err != nil {
		return err
	}
	switch used, err := n.witnessUsed(ctx); {
	case err != nil:
		return fmt.Errorf("this node is empty, and cannot check whether --witness belongs to an existing cluster: %w", err)
	case used:
		return fmt.Errorf("this node is empty, but --witness %s has the records of a cluster: check --data-dir, and that its disk is mounted. "+
			"If the data is lost, start the other node, and name it in this node's --join. To create a new cluster, set --witness to an empty location", n.set.Witness)
	}
	return nil
}

// checkNotAllWiped is checkWitnessUnused for nodes with --cluster-size. They have all answered, which
// is enough to found a cluster if the witness cannot be read.
func (n *Node) checkNotAllWiped(ctx context.Context) error {
	switch used, err := n.witnessUsed(ctx); {
	case errors.Is(err, witnessbucket.ErrHidden):
		return fmt.Errorf("all nodes are empty, and cannot check whether --witness belongs to an existing cluster: %w", err)
	case err != nil:
		n.log.WithError(err).Warn("all nodes are empty, and --witness cannot be checked for an existing cluster, so a new one may be created. " +
			"If you expected data, stop all nodes, and check --data-dir and that the disks are mounted")
	case used:
		return fmt.Errorf("all nodes are empty, but --witness %s has the records of a cluster: check --data-dir, and that the disks are mounted. "+
			"If the data is lost, restore a backup on one node. To create an empty cluster, set --witness to an empty location on all nodes", n.set.Witness)
	}
	return nil
}

// witnessUsed reports whether --witness has the records of a cluster.
func (n *Node) witnessUsed(ctx context.Context) (bool, error) {
	slow := time.AfterFunc(waiting.Patience, func() {
		n.log.WithField("witness", n.set.Witness).Warn("waiting for the witness, to check it for an existing cluster")
	})
	defer slow.Stop()
	ctx, cancel := context.WithTimeout(ctx, witnessCallTimeout)
	defer cancel()
	return witnessbucket.Open(n.set.Witness).HasRecords(ctx)
}

// Formation returns --cluster-size, and the evidence of a rival cluster, if any, for keelson status.
func (n *Node) Formation() (size int, rival string) {
	if found := n.rival.Load(); found != nil {
		rival = "its --join leads to " + found.String()
	} else if at := n.strayAt.Load(); at != nil && time.Since(*at) < 2*rivalPause {
		rival = "that cluster counts it as a member"
	}
	return n.set.ClusterSize, rival
}

// alwaysAlone reports whether this node is the only member that its cluster has ever had.
func (n *Node) alwaysAlone() bool {
	ms := n.newest().Members()
	return len(ms.Members) == 1 && ms.Members[0].ID == n.id.Node && len(ms.Removed) == 0
}
