package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/pkg/datastore"
	"github.com/keelson-io/keelson/pkg/durable"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

const (
	// forceUsedFile, in the data directory, says that --force-new-cluster has been in the
	// settings ever since it was obeyed or refused. After a power cut no member answers, and
	// nothing else tells a leftover flag from a lost majority. A restore removes the file
	// with the rest of raft.
	forceUsedFile = "raft/force-new-cluster.used"

	// probeTimeout is how long a member has to answer before a cluster is forced.
	probeTimeout = 3 * time.Second
)

// force obeys --force-new-cluster, unless the flag is a leftover or the cluster is alive.
func (n *Node) force(ctx context.Context, opt raftlog.Options) error {
	used := filepath.Join(n.dir, filepath.FromSlash(forceUsedFile))
	_, err := os.Stat(used)
	switch {
	case err == nil && n.set.ForceNewCluster:
		n.log.Warnf("--force-new-cluster is ignored, because it was already set at an earlier start: remove it from the settings. Only if the majority is lost for good, stop this node, delete %s, and start it with the flag", used)
		return nil
	case err == nil:
		return errors.Join(os.Remove(used), durable.Sync(filepath.Dir(used)))
	case !n.set.ForceNewCluster:
		return nil
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	members, err := raftlog.StoredMembers(opt)
	if err != nil {
		return err
	}
	found := n.probeAll(ctx, members.Members)
	if err := ctx.Err(); err != nil {
		return err
	}
	if up := found.majority(n.id.Node, members.Members); up != "" {
		// A supervisor would retry until the others happen to be down.
		return errors.Join(fmt.Errorf("%w: refused, because the cluster has a majority without forcing (%s), and acknowledged writes could be lost: remove the flag. From now on this node ignores it while %s exists",
			datastore.ErrConfig, up, used), durable.Write(used, nil))
	}
	if silent := found.names(probeSilent); silent != "" {
		return fmt.Errorf("%w: refused, because %s accepts connections without answering, and may be starting, perhaps with this flag: stop that node, or the proxy in front of it, and use the flag on one node only", datastore.ErrConfig, silent)
	}
	if up := found.names(probeAnswers); up != "" {
		n.log.WithField("nodes", up).Warn("other nodes of the old cluster are running and will stop; they may have writes that this node lacks, so keep their data directories")
	}
	if err := raftlog.ForceNewCluster(ctx, opt, n.self); err != nil {
		return err
	}
	return durable.Write(used, nil) // after a crash before this, the only member is forced again
}

// probeResult is what a member's peer URLs do.
type probeResult int

const (
	probeDown   probeResult = iota
	probeSilent             // something accepts connections, but does not say what it is
	probeAnswers
)

// probe is the outcome of asking one member.
type probe struct {
	member  raftlog.Member
	result  probeResult
	members []raftlog.Member // as it knows them, if it answers
}

type probes []probe

// probeAll asks the other members, and those that their answers name: this node's list may
// be out of date. The node already listens, so of two nodes that are forced at the same
// time at least one sees the other.
func (n *Node) probeAll(ctx context.Context, members []raftlog.Member) (all probes) {
	for len(members) > 0 {
		first := len(all)
		for _, m := range members {
			if m.ID != n.id.Node && !slices.ContainsFunc(all, func(p probe) bool { return p.member.ID == m.ID }) {
				all = append(all, probe{member: m})
			}
		}
		var asking sync.WaitGroup
		for i := first; i < len(all); i++ {
			asking.Go(func() { n.ask(ctx, &all[i]) })
		}
		asking.Wait()
		members = nil
		for _, p := range all[first:] {
			members = append(members, p.members...)
		}
	}
	return all
}

// ask fills in p.
func (n *Node) ask(ctx context.Context, p *probe) {
	for _, address := range addresses(p.member.PeerURLs) {
		asking, cancel := context.WithTimeout(ctx, probeTimeout)
		cluster, members, err := raftlog.AskCluster(asking, address, n.credentials(), false)
		cancel()
		switch code := status.Code(err); {
		case err == nil && cluster == n.id.Cluster:
			p.result, p.members = probeAnswers, members
			return
		case code == codes.PermissionDenied, code == codes.DeadlineExceeded && accepts(ctx, address):
			p.result = probeSilent
		case err != nil:
			n.log.WithError(err).WithField("address", address).Info("a member does not answer")
		}
	}
}

// accepts tells a process that is busy from a machine that is gone: both time out.
func accepts(ctx context.Context, address string) bool {
	network := "tcp"
	if path, local := strings.CutPrefix(address, "unix:"); local {
		network, address = "unix", path
	}
	conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, network, address)
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

// majority describes the members that answer if they, with node self, are a majority of the
// voters in own or in one of their lists. Such a cluster works if self simply starts.
func (all probes) majority(self uint64, own []raftlog.Member) string {
	lists := [][]raftlog.Member{own}
	for _, p := range all {
		lists = append(lists, p.members)
	}
	for _, list := range lists {
		voters, up := 0, 0
		for _, m := range list {
			if m.Learner {
				continue
			}
			voters++
			if m.ID == self || slices.ContainsFunc(all, func(p probe) bool { return p.member.ID == m.ID && p.result == probeAnswers }) {
				up++
			}
		}
		if names := all.names(probeAnswers); names != "" && up >= majority(voters) {
			return "running: " + names
		}
	}
	return ""
}

// names lists the members with this result.
func (all probes) names(result probeResult) string {
	var names []string
	for _, p := range all {
		if p.result == result {
			names = append(names, strings.TrimSpace(p.member.Name+" at "+strings.Join(p.member.PeerURLs, ",")))
		}
	}
	return strings.Join(names, ", ")
}
