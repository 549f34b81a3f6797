package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/durable"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// force obeys --force-new-cluster, unless the flag is a leftover or the cluster is alive.
func (n *Node) force(ctx context.Context, opt raftlog.Options) error {
	used := filepath.Join(n.dir, layout.ForceUsed)
	confirmation := filepath.Join(n.dir, layout.ForceConfirmed)
	confirmed := os.Remove(confirmation) == nil
	_, err := os.Stat(used)
	switch {
	case err == nil && n.set.ForceNewCluster:
		n.log.Warnf("--force-new-cluster is ignored, because it was already set at an earlier start: remove it from the settings. Only if the majority is permanently lost, stop this node, delete %s, and start it with the flag", used)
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
	// A node that was forced a moment earlier refuses and exits while this one listens for callers.
	accepted := n.accepting(ctx, members.Members)
	var callers []raftlog.Member
	if len(members.Members)+len(members.Removed) > 1 {
		listening, cancel := context.WithTimeout(ctx, callersTime)
		callers = n.callers(listening)
		cancel()
	}
	found := n.probeAll(ctx, slices.Concat(members.Members, callers), accepted)
	if err := ctx.Err(); err != nil {
		return err
	}
	why := found.running(n.id.Node, members.Members)
	if silent := found.names(probeSilent); why == "" && silent != "" && !confirmed {
		why = fmt.Sprintf("members accept connections without answering, and may be starting, perhaps with this flag: %s. Use the flag on one node only, and only if the majority is permanently lost. In that case stop the other nodes, delete %s, and try again. If they are stopped and only a proxy accepts the connections, rename that file to %s instead",
			silent, used, confirmation)
	}
	if why == "" {
		if why, err = n.newerSurvivor(ctx, found); err != nil {
			return err
		}
	}
	if why != "" {
		// A supervisor would retry until the others happen to be down.
		return errors.Join(fmt.Errorf("%w: refused, because %s. From now on this node ignores the flag while %s exists",
			driver.ErrConfig, why, used), durable.Write(used, nil))
	}
	if other := found.names(probeOtherHistory); other != "" { // the flag stays usable, for when they are stopped
		return fmt.Errorf(`%w: refused, because this node and these running nodes have different histories, probably because one side started with empty data directories: %s. If this node has the data to keep, stop those nodes, move their data directories aside, and start this node with the flag again. Otherwise remove the flag now. See "Nodes that started empty" in docs/cluster.md`,
			driver.ErrConfig, other)
	}
	if up := found.names(probeAnswers); up != "" {
		n.log.WithField("nodes", up).Warn("other nodes of the old cluster are running: stop those that do not exit as removed. They may have writes that this node lacks, so keep their data directories")
	}
	if err := raftlog.ForceNewCluster(ctx, opt, n.self); err != nil {
		return err
	}
	n.warnOfOldPeerURLs(members)
	return durable.Write(used, nil) // after a crash before this, the only member is forced again
}

// newerSurvivor returns the advice to force another node if one that answers has a newer log, or "".
func (n *Node) newerSurvivor(ctx context.Context, found probes) (string, error) {
	if found.names(probeAnswers) == "" {
		return "", nil
	}
	own, err := raftlog.Inspect(n.dir)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	newer := slices.DeleteFunc(slices.Clone(found), func(p probe) bool {
		return p.result != probeAnswers || !slices.ContainsFunc(addresses(p.member.PeerURLs), func(address string) bool {
			info, err := raftpeer.AskCluster(ctx, address, n.credentials(), false, nil)
			return err == nil && info.End.After(raftpeer.LogEnd{Term: own.LastTerm, Index: own.Last})
		})
	})
	if len(newer) == 0 {
		return "", nil
	}
	return fmt.Sprintf(`running nodes have a newer Raft log than this one, and forcing it could lose acknowledged writes: %s. Remove the flag here, and choose the node as in "When the majority is lost for good" in docs/cluster.md`,
		newer.names(probeAnswers)), nil
}

// warnOfOldPeerURLs warns if the settings name none of the peer URLs that forcing has kept.
func (n *Node) warnOfOldPeerURLs(members raftlog.Members) {
	m, ok := members.Member(n.id.Node)
	if !ok || slices.ContainsFunc(m.PeerURLs, func(u string) bool { return slices.Contains(n.self.PeerURLs, u) }) {
		return
	}
	n.log.Warnf("the member list has the peer URLs %s for this node, but its settings have %s. If the node has moved, new nodes cannot reach it. Before you add one, run this with the URLs at which they reach it: etcdctl member update %[3]x --peer-urls=%[2]s",
		strings.Join(m.PeerURLs, ","), strings.Join(n.self.PeerURLs, ","), m.ID)
}

// running returns the evidence that the cluster works without forcing, with advice, or "".
func (all probes) running(self uint64, own []raftlog.Member) string {
	if up := all.majority(self, own); up != "" {
		if !all.list(self) {
			return fmt.Sprintf("this node was removed from the cluster, which is running (%s). Remove the flag, and keep this data directory: if another node was forced, it may hold the only copy of acknowledged writes. To find out, see \"When the majority is lost for good\" in docs/cluster.md. To keep the cluster's data, leave those nodes running, and add this node again with an empty directory", up)
		}
		return fmt.Sprintf("the cluster has a majority without forcing (%s), and acknowledged writes could be lost: remove the flag. If those nodes started with empty directories, see \"Nodes that started empty\" in docs/cluster.md", up)
	}
	if up := all.names(probeRejects); up != "" {
		return fmt.Sprintf("the cluster is running and rejects this node: %s. Leave those nodes running, and remove the flag. If this node was removed, add it again with an empty data directory", up)
	}
	if up := all.names(probeBadTLS); up != "" {
		return fmt.Sprintf("members are running, but TLS fails between them and this node: %s. They may have a majority: fix the TLS error, and remove the flag", up)
	}
	return ""
}

// list reports whether any answer has node id as a member.
func (all probes) list(id uint64) bool {
	return slices.ContainsFunc(all, func(p probe) bool {
		return slices.ContainsFunc(p.members, func(m raftlog.Member) bool { return m.ID == id })
	})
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
