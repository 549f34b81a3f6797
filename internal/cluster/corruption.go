package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/store"
)

// To make the hash, a node reads its whole log. This one waits for another hashFactor
// times as long as it took itself, and hashPatience more, but at most hashTimeout:
// while it waits for a node that hangs, the others may compact, and cannot be compared
// then.
const (
	hashPatience = 30 * time.Second
	hashFactor   = 10
	hashTimeout  = 5 * time.Minute
)

// patience is how long another node is waited for if this one took so long.
func patience(took time.Duration) time.Duration {
	return min(hashPatience+hashFactor*took, hashTimeout)
}

// comparer finds damage in this node's data, and differences between the nodes.
type comparer struct {
	node       *Node
	uncompared atomic.Int64  // how often a node's data could not be compared
	suspect    chan struct{} // from suspectDamage to findDamage
}

// compareOften compares the data of all nodes while this one leads.
func (c *comparer) compareOften(ctx context.Context) {
	n := c.node
	ticker := time.NewTicker(n.set.CorruptCheckTime)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if !n.newest().Status().Leads {
			continue
		}
		err := c.compare(ctx)
		jobs.Report(ctx, jobs.CorruptCheck, err)
		if err != nil && ctx.Err() == nil {
			n.log.WithError(err).Warn("comparing the data of the nodes failed; trying again at the next interval")
		}
	}
}

// errDamaged: a node has found its data damaged, and said in its log where.
var errDamaged = errors.New("the node's data is damaged: its log says where")

// Compare raises the CORRUPT alarm for each node whose data is damaged, or differs from
// that of most nodes that answer. As in etcd, all nodes then refuse writes until an
// operator disarms the alarm. If this node's own data is damaged, it hands over the
// leadership, and the next leader compares the others.
func (n *Node) Compare(ctx context.Context) error { return n.comparer.compare(ctx) }

func (c *comparer) compare(ctx context.Context) error {
	n := c.node
	st, err := n.server.Serving(ctx)
	if err != nil {
		return err
	}
	revision, _ := st.Revision()
	start := time.Now()
	own, err := c.ownHash(ctx, st, revision)
	limit := patience(time.Since(start))
	if errors.Is(err, errDamaged) {
		alarmErr := c.alarm(ctx, st, n.id.Node, err)
		err := n.handOver(ctx, jobs.DamagedLeader, n.log, "this node's data is damaged: it has handed the leadership over")
		return errors.Join(alarmErr, err)
	}
	if err != nil {
		return err
	}
	having := map[uint32][]uint64{own.Hash: {n.id.Node}} // nodes by their hash
	for _, m := range without(n.newest().Members().Members, n.id.Node) {
		hash, err := c.hashOf(ctx, m.ID, own, limit)
		if errors.Is(err, errDamaged) {
			if err := c.alarm(ctx, st, m.ID, err); err != nil {
				return err
			}
			continue
		}
		if err != nil {
			c.uncompared.Add(1)
			n.log.WithError(err).WithField("node", fmt.Sprintf("%x", m.ID)).Warn("the node's data could not be compared; trying again at the next interval")
			continue
		}
		having[hash] = append(having[hash], m.ID)
	}
	most := own.Hash
	for hash, nodes := range having {
		if len(nodes) > len(having[most]) {
			most = hash
		}
	}
	for hash, nodes := range having {
		if hash == most {
			continue
		}
		cause := fmt.Errorf("the node's data at revision %d differs from that of the others", revision)
		if len(nodes) == len(having[most]) {
			cause = fmt.Errorf("%w; neither side has more nodes, so the leader may be the wrong one: keep both data directories", cause)
		}
		for _, id := range nodes {
			if err := c.alarm(ctx, st, id, cause); err != nil {
				return err
			}
		}
	}
	return nil
}

// errOtherData: this node's data differs from that of the cluster.
var errOtherData = errors.New("this node's data differs from that of the other nodes: keep its data directory, and replace the node as \"A damaged node\" in docs/cluster-recovery.md describes")

// errTie is errOtherData without a majority against this node.
var errTie = errors.New(`this node's data differs from that of the other nodes, but neither side has more nodes, so this node may be the sound one: keep all data directories, and see "Compare the nodes" in docs/cluster-recovery.md`)

// compareFirst returns an error if this node's data is damaged, or if at least as many
// nodes have other data as have the same, this one included. Nodes that do not answer
// do not count, as in etcd.
func (c *comparer) compareFirst(ctx context.Context) error {
	n := c.node
	st, err := n.server.Serving(ctx)
	if err != nil {
		return nil //nolint:nilerr // the server is ending
	}
	revision, _ := st.Revision()
	start := time.Now()
	own, err := c.ownHash(ctx, st, revision)
	if errors.Is(err, errDamaged) {
		return fmt.Errorf("--feature-gates=InitialCorruptCheck: %w", err)
	}
	if err != nil {
		n.log.WithError(err).Warn("this node's data could not be compared with that of the other nodes")
		return nil
	}
	limit, same, other := patience(time.Since(start)), 1, 0
	for _, m := range without(n.newest().Members().Members, n.id.Node) {
		switch hash, err := c.hashOf(ctx, m.ID, own, limit); {
		case err != nil:
			n.log.WithError(err).WithField("node", fmt.Sprintf("%x", m.ID)).Info("this node's data could not be compared with that of another node")
		case hash == own.Hash:
			same++
		default:
			other++
		}
	}
	if other == same {
		return fmt.Errorf("--feature-gates=InitialCorruptCheck: %w", errTie)
	}
	if other > same {
		return fmt.Errorf("--feature-gates=InitialCorruptCheck: %w", errOtherData)
	}
	return nil
}

// alarm raises the CORRUPT alarm for node id.
func (c *comparer) alarm(ctx context.Context, st *store.Store, id uint64, why error) error {
	c.node.log.WithError(why).WithField("node", fmt.Sprintf("%x", id)).
		Error("a node's data is damaged, and all nodes refuse writes until the alarm CORRUPT is disarmed: keep its data directory, replace or rescue the node as \"A damaged node\" in docs/cluster-recovery.md describes, and disarm the alarm")
	_, err := st.Alarm(auth.Internal(ctx), &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: id, Alarm: pb.AlarmType_CORRUPT}, 0)
	return err
}

// ownHash is this node's hash at revision, or errDamaged.
func (c *comparer) ownHash(ctx context.Context, st *store.Store, revision int64) (store.HashKV, error) {
	hash, err := st.HashKV(ctx, revision)
	if errors.Is(err, eventlog.ErrCorrupt) {
		c.node.log.WithError(err).Error("this node's data is damaged")
		return hash, errDamaged
	}
	return hash, err
}

// suspectDamage wakes findDamage.
func (c *comparer) suspectDamage() {
	select {
	case c.suspect <- struct{}{}:
	default:
	}
}

// findDamage reads all data after a node has refused this node's snapshot. If the fault is here
// and not with the receiver, the store notes it for status and the metrics.
func (c *comparer) findDamage(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.suspect:
		}
		if st, err := c.node.server.Serving(ctx); err == nil {
			_, _ = c.ownHash(ctx, st, 0) // it logs damage; the next snapshot repeats the search
		}
	}
}

// damagedRevision is the HashRevision of a node that cannot read its data.
const damagedRevision = -1

// hashMethod asks a node for a hash of its data at a revision, once it has all
// that is committed. Unlike clients, nodes ask learners, too.
const hashMethod = "/" + hashService + "/HashKV"

const hashService = "keelson.embed.v1.Data"

// serveHash answers the others.
func (c *comparer) serveHash(s grpc.ServiceRegistrar) {
	raftpeer.Serve(s, hashService, raftpeer.Unary("HashKV", func(ctx context.Context, decode func(any) error) (any, error) {
		request := new(pb.HashKVRequest)
		if err := decode(request); err != nil {
			return nil, err
		}
		return c.hash(ctx, request.Revision)
	}))
}

// hash returns this node's hash at revision, one of damagedRevision, or an empty one
// if there is no such revision although the node has all that is committed.
func (c *comparer) hash(ctx context.Context, revision int64) (*pb.HashKVResponse, error) {
	st, err := c.node.server.Serving(ctx)
	if err != nil {
		return nil, err
	}
	if err := st.Fence(ctx); err != nil {
		return nil, err
	}
	hash, err := c.ownHash(ctx, st, revision)
	switch {
	case errors.Is(err, errDamaged):
		return &pb.HashKVResponse{HashRevision: damagedRevision}, nil
	case errors.Is(err, store.ErrFutureRev):
		return new(pb.HashKVResponse), nil
	}
	return &pb.HashKVResponse{Hash: hash.Hash, HashRevision: hash.HashRevision, CompactRevision: hash.CompactRevision}, err
}

// hashOf asks node id for its hash at the revision of own, and waits for at most limit.
// Every error except errDamaged means that the two cannot be compared.
func (c *comparer) hashOf(ctx context.Context, id uint64, own store.HashKV, limit time.Duration) (uint32, error) {
	conn := c.node.peers.Conn(id)
	if conn == nil {
		return 0, errors.New("not connected to the node")
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	hash := new(pb.HashKVResponse)
	if err := conn.Invoke(ctx, hashMethod, &pb.HashKVRequest{Revision: own.HashRevision}, hash); err != nil {
		return 0, late(ctx, limit, err)
	}
	switch {
	case hash.HashRevision == damagedRevision:
		return 0, errDamaged
	case hash.HashRevision == 0: // it has applied everything, and lacks the revision
		return ^own.Hash, nil
	case hash.CompactRevision != own.CompactRevision:
		return 0, fmt.Errorf("the node has compacted at revision %d, this one at %d", hash.CompactRevision, own.CompactRevision)
	}
	return hash.Hash, nil
}
