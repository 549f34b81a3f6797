package departure

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
)

// Remote reads a member's data through etcd's API.
type Remote struct{ KV pb.KVClient }

// Range implements Reader, with a linearizable read.
func (m Remote) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	return m.KV.Range(ctx, &pb.RangeRequest{Key: r.Key, RangeEnd: r.RangeEnd})
}

// MayReturn returns the name of the deleted Node if that is why former was removed, and no member has taken its place.
// Otherwise it returns "", and the node stays out.
func MayReturn(ctx context.Context, st Reader, former clusterspec.Member, members []clusterspec.Member) (string, error) {
	links, err := readLinks(ctx, st)
	if err != nil || !mayReturn(links, former, members) {
		return "", err
	}
	return links[former.ID].Node, nil
}

func mayReturn(links map[uint64]link, former clusterspec.Member, members []clusterspec.Member) bool {
	l := links[former.ID]
	hasPlace := func(m clusterspec.Member) bool {
		hasName := links[m.ID].Node == l.Node || strings.EqualFold(m.Name, l.Node)
		return m.ID == former.ID || started(m) && (hasName || shareURL(m, former))
	}
	return !l.Removed.IsZero() && !slices.ContainsFunc(members, hasPlace)
}

// ReturnKeys returns the keys whose deletion keeps out a member that was removed for a deleted Node. name is its ID or its Node.
func ReturnKeys(ctx context.Context, st Reader, name string) (keys []string, _ error) {
	links, err := readLinks(ctx, st)
	for id, l := range links {
		hex := strconv.FormatUint(id, 16)
		if named := strings.EqualFold(l.Node, name) || strings.EqualFold(hex, name); named && !l.Removed.IsZero() {
			keys = append(keys, linkPrefix+hex)
		}
	}
	return keys, err
}

// started is false for a member that has never been up, such as the one of an interrupted return.
func started(m clusterspec.Member) bool { return m.Name != "" }

func shareURL(a, b clusterspec.Member) bool {
	return slices.ContainsFunc(a.PeerURLs, func(url string) bool { return slices.Contains(b.PeerURLs, url) })
}

// Readmit passes the link of the removed member former on to learner, which the leader is about to add. It reports whether
// learner must be a standby: a retired machine that is switched on by accident must not become necessary for a majority.
func Readmit(ctx context.Context, st Store, c Cluster, former uint64, learner clusterspec.Member) (standby bool, _ error) {
	links, err := readLinks(ctx, st)
	if err != nil {
		return false, err
	}
	if !mayReturn(links, clusterspec.Member{ID: former, PeerURLs: learner.PeerURLs}, c.Members) {
		if i := slices.IndexFunc(c.Members, func(m clusterspec.Member) bool { return started(m) && shareURL(m, learner) }); i >= 0 {
			return false, fmt.Errorf("member %x has taken this node's address: if it is gone for good, run keelson member remove %[1]x",
				c.Members[i].ID)
		}
		return false, nil // the node has no data any more, so it is a newcomer like any other
	}
	nodes, err := list(ctx, st, nodePrefix, true)
	if err != nil {
		return false, err
	}
	var members []member
	for _, m := range c.Members {
		l, linked := links[m.ID]
		members = append(members, member{votes: !m.Learner, gone: linked && nodes[l.Node] == nil})
	}
	passed := link{Node: links[former].Node, Rejoined: time.Now()}
	standby = nodes[passed.Node] == nil && !tally(members, c.Witnesses).withGone().isSafe()
	return standby, writeLinks(ctx, st, nil, map[uint64]link{learner.ID: passed})
}
