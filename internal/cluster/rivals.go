package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
)

const (
	// foundingTime is how long a cluster of one that began empty is not yet established.
	foundingTime = 10 * time.Minute

	// Headers of Raft's streams. A cluster has an origin once it has committed something.
	headerCluster, headerOrigin = "keelson-cluster", "keelson-origin"

	wayBack = `check --data-dir, and that its disk is mounted; if the data is lost, or the node was to join, ` +
		`move this data directory aside, and follow "Replace the damaged node" in docs/cluster-recovery.md`
)

// rivals notices the nodes of other clusters, and decides whether this node gives way to them.
type rivals struct {
	node     *Node
	founded  time.Time               // when this process began with an empty data directory; else zero
	found    atomic.Pointer[profile] // a node of another cluster that answers at --join
	met      atomic.Pointer[meeting]
	strayAt  atomic.Pointer[time.Time] // when a node of another cluster last called
	strayLog jobs.Limiter              // of such calls
	claiming sync.Mutex                // held while layout.Claimed or layout.Recovery is written

	// Of superseded.go. CheckRecoveries sets them, and all but the first two then belong to watchRecoveries.
	slept     outage
	started   time.Time
	unread    FindRecoveries // nil once all backup locations have answered
	read      time.Time      // the last attempt
	inBackups []clusterspec.Side
	settled   time.Time // of the newest recovery that does not stop this node
}

// strangerOptions protect a cluster from its first node after that node has lost its data.
// If its settings name only itself, and no node calls it in time, it begins again under its old IDs.
// The other nodes would pass writes to it and acknowledge them, and Raft could take its
// entries for theirs. So a node that has never had other members serves no node, and fails
// when one of them takes it for a member.
func (r *rivals) strangerOptions(failed func(error)) []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(func(ctx context.Context, req any, call *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
			if err := r.refuseStranger(ctx, call.FullMethod, failed); err != nil {
				return nil, err
			}
			return handler(ctx, req)
		}),
		grpc.ChainStreamInterceptor(func(srv any, s grpc.ServerStream, call *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
			if err := r.refuseStranger(s.Context(), call.FullMethod, failed); err != nil {
				return err
			}
			return handler(srv, s)
		}),
	}
}

func (r *rivals) refuseStranger(ctx context.Context, method string, failed func(error)) error {
	n := r.node
	if !r.alwaysAlone() {
		if origin := metadata.ValueFromIncomingContext(ctx, headerOrigin); len(origin) == 1 && n.newest().OtherHistory(origin[0]) && r.noteStray() {
			n.log.Error(`a node of another cluster takes this node for one of its members: the two have different histories. Keep every data directory, and see "Nodes that started empty" in docs/cluster-recovery.md`)
		}
		if r.spares(ctx) {
			return status.Error(codes.Unavailable, "this node was recovered, and is a cluster of its own: run keelson status")
		}
		return nil
	}
	from, known := n.peers.Caller(ctx)
	// A node that is replaying its log may not have reached the other members yet.
	waiting, cancel := context.WithTimeout(ctx, n.set.ElectionTimeout)
	defer cancel()
	head, err := n.newest().Head(waiting)
	if !r.alwaysAlone() {
		return nil
	}
	if strings.HasPrefix(method, raftService) && r.outranks(ctx) {
		r.noteStray()
		return status.Error(codes.Unavailable, "this node was restored, and has started the cluster again: run keelson join --rejoin")
	}
	if !known && strings.HasPrefix(method, raftService) {
		if err == nil {
			failed(r.claimed(ctx, head == 0))
		}
		return nil // the handler refuses it, and says why
	}
	if err == nil && known {
		failed(r.giveWay(fmt.Sprintf("node %x takes this node for a member of its cluster, but this node has never had other members", from)))
	}
	return status.Error(codes.Unavailable, "this node has no other members: it may have lost its data")
}

// outranks reports whether this node was restored in place of the caller's cluster, which does not serve, or was off meanwhile.
func (r *rivals) outranks(call context.Context) bool {
	if !memberfile.Load(r.node.dir).Founder {
		return false
	}
	own := r.profile(call)
	callers := r.node.survey(call, raftpeer.CallerAddresses(call), introduction(own)).members
	return !slices.ContainsFunc(callers, func(p profile) bool { return p.Leader != 0 && !p.Outage.covers(own.Recovery) })
}

// claimed handles a call from a node of another cluster. Either this node has lost its data
// and founded a cluster at its old address, or the caller is a stray. A stray must not stop
// an established cluster. So the result, with which the node stops, is nil unless the node
// has no writes, or the caller's cluster has been running and either shares this node's
// token, which no stray does, or this node has only just begun empty.
func (r *rivals) claimed(ctx context.Context, unwritten bool) error {
	md, _ := metadata.FromIncomingContext(ctx)
	cluster := md.Get(headerCluster)
	if len(cluster) != 1 {
		return nil
	}
	what := fmt.Sprintf("a node of cluster %.16s takes this node for one of its members, but this node has founded a cluster of its own", cluster[0])
	young := !r.founded.IsZero() && time.Since(r.founded) < foundingTime
	if unwritten || (young || r.node.set.TokenFile != "") && len(md.Get(headerOrigin)) > 0 {
		return r.giveWay(what)
	}
	if r.noteStray() {
		r.node.log.Errorf("%s, and keeps serving it. If this node belongs to the other cluster, stop it now: its writes never reach that cluster. Then %s. Otherwise stop the other cluster's nodes, or remove this address from their members", what, wayBack)
	}
	return nil
}

// noteStray records a call from another cluster for keelson status, and reports whether to log it.
func (r *rivals) noteStray() bool {
	r.strayAt.Store(new(time.Now()))
	return r.strayLog.Allow("", time.Minute)
}

// giveWay returns the error with which the node stops, and refuses later starts.
func (r *rivals) giveWay(what string) error {
	r.claiming.Lock()
	defer r.claiming.Unlock()
	path := filepath.Join(r.node.dir, layout.Claimed)
	err := os.MkdirAll(filepath.Dir(path), 0o700)
	if err == nil {
		err = durable.Write(path, []byte(what))
	}
	return errors.Join(r.errClaimed(what), err)
}

func (r *rivals) errClaimed(what string) error {
	if strings.HasPrefix(what, superseded) {
		return fmt.Errorf("%w: %s. To join that cluster, run keelson join --rejoin with its address, which keeps a copy of this data. "+
			"To continue with this data instead, stop that cluster, and run keelson join --recover here, or delete %s on each old node",
			driver.ErrConfig, what, filepath.Join(r.node.dir, layout.Claimed))
	}
	return fmt.Errorf("%w: %s. Either it started with an empty data directory, "+
		"or you rescued or restored it and an old node has started again. "+
		"Writes that it has taken are only in %s. To keep this node's cluster, as after a rescue, "+
		"stop the other cluster's nodes, and delete %s. To return to the other cluster instead, %s",
		driver.ErrConfig, what, r.node.dir, filepath.Join(r.node.dir, layout.Claimed), wayBack)
}

// checkClaimed refuses a start after giveWay has stopped the node, and notes an empty start.
func (r *rivals) checkClaimed() error {
	n := r.node
	switch what, err := os.ReadFile(filepath.Join(n.dir, layout.Claimed)); {
	case err == nil:
		return r.errClaimed(string(what))
	case !errors.Is(err, os.ErrNotExist):
		return fmt.Errorf("cannot tell whether this node has given way to another cluster: %w", err)
	}
	if !n.set.known && !sqlite.IsDatabase(filepath.Join(n.dir, layout.Database)) {
		r.founded = time.Now()
	}
	return nil
}

// Rival returns the evidence of a rival cluster, if any, for keelson status.
func (n *Node) Rival() string {
	_, rival := n.rivals.current()
	if at := n.rivals.strayAt.Load(); rival == "" && at != nil && time.Since(*at) < 2*rivalPause {
		return "that cluster counts it as a member"
	}
	return rival
}

// alwaysAlone reports whether this node is the only member that its cluster has ever had.
func (r *rivals) alwaysAlone() bool {
	ms := r.node.newest().Members()
	return len(ms.Members) == 1 && ms.Members[0].ID == r.node.id.Node && len(ms.Removed) == 0
}

// The time between the checks of watch, which are rare in a cluster that is complete.
const (
	rivalPause     = 5 * time.Second
	rareRivalPause = time.Minute
)

// watch notices that --join leads to another cluster, as when the flag was forgotten at the
// first start. A node that has never had other members then stops, unless the other cluster may be the
// mistake: with --cluster-size, a node that has writes was not told to give way. Any other node only
// reports it.
func (r *rivals) watch(ctx context.Context) error {
	n := r.node
	for {
		own := r.profile(ctx)
		found := n.survey(ctx, addresses(n.set.Join), introduction(own)).members
		pause := rivalPause
		isRival := func(p profile) bool { return own.otherCluster(p) || !r.alwaysAlone() && own.splitFrom(p) }
		switch at := slices.IndexFunc(found, isRival); {
		case at < 0:
			r.found.Store(nil)
			if !r.alwaysAlone() && n.WaitsFor() == "" && len(own.Members) >= n.Size() {
				pause = rareRivalPause
			}
		case r.alwaysAlone() && !memberfile.Load(n.dir).Founder && (!n.set.mayFound() || r.unwritten(ctx)):
			return fmt.Errorf("%w (this node is a cluster of one, and %s belongs to another)", errOwnData(n.dir), found[at])
		case r.found.Swap(&found[at]) == nil:
			n.log.Errorf("--join leads to %s, which belongs to another cluster; this node stays in its own: correct --join, or stop the wrong cluster", found[at])
		}
		if !jobs.Sleep(ctx, pause) {
			return nil
		}
	}
}

func (r *rivals) unwritten(ctx context.Context) bool {
	head, err := r.node.newest().Head(ctx)
	return err == nil && head == 0
}
