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
	"time"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// force obeys --force-new-cluster or a memberfile.Request, unless the flag is a leftover or the cluster is alive.
func (n *Node) force(ctx context.Context, opt raftlog.Options) error {
	used := filepath.Join(n.dir, layout.ForceUsed)
	confirmed := os.Remove(filepath.Join(n.dir, layout.ForceConfirmed)) == nil
	if memberfile.RequestIn(n.dir) == memberfile.Abandoned {
		_ = memberfile.DropRequest(n.dir) // it would only hold up a later restore
	}
	_, err := os.Stat(used)
	switch {
	case n.set.requested:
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
	found := n.probeCluster(ctx, members)
	if err := ctx.Err(); err != nil {
		return err
	}
	why := found.objection(n.dir, n.id.Node, members.Members, confirmed)
	if why == "" {
		if why, err = n.newerSurvivor(ctx, found); err != nil {
			return err
		}
	}
	if why != "" && n.set.requested {
		return fmt.Errorf("%w: refused, because %s", driver.ErrConfig, why)
	}
	if why != "" {
		// A supervisor would retry until the others happen to be down.
		markErr := durable.Write(used, nil)
		return errors.Join(fmt.Errorf("%w: refused, because %s. From now on this node ignores the flag while %s exists",
			driver.ErrConfig, why, used), markErr)
	}
	if other := found.names(probeOtherHistory); other != "" { // the flag stays usable, for when they are stopped
		return fmt.Errorf(`%w: refused, because this node and these running nodes have different histories, probably because one side started with empty data directories: %s. If this node has the data to keep, stop those nodes, move their data directories aside, and start this node with the flag again. Otherwise remove the flag now. See "Nodes that started empty" in docs/cluster-recovery.md`,
			driver.ErrConfig, other)
	}
	if up := found.names(probeAnswers); up != "" {
		n.log.WithField("nodes", up).Warn("other nodes of the old cluster are running: stop those that do not exit as removed. They may have writes that this node lacks, so keep their data directories")
	}
	if n.set.requested && (memberfile.RequestIn(n.dir) == memberfile.NoRequest || memberfile.TakeRequest(n.dir) != nil) {
		n.log.Warn("keelson join --recover has ended, so this node stays a member of its cluster")
		return nil //nolint:nilerr // a request that cannot be taken is not in force
	}
	opt.ForcedBump = bump.Survivor
	if err := raftlog.ForceNewCluster(ctx, opt, n.self); err != nil {
		return err
	}
	if err := os.RemoveAll(filepath.Join(n.dir, layout.Removed)); err != nil { // the write below syncs the directory
		return err
	}
	if err := memberfile.Retire(n.dir, ""); err != nil {
		return err
	}
	n.warnOfOldPeerURLs(members)
	if err := recordForcing(n.dir, n.set.requested); err != nil || n.set.requested {
		return errors.Join(err, durable.Sync(filepath.Dir(used)))
	}
	return durable.Write(used, nil) // after a crash before this, the only member is forced again
}

// recordForcing notes where the node in dir, which has just been forced, has left its cluster.
func recordForcing(dir string, lenient bool) error {
	in, err := raftlog.Inspect(dir)
	if err != nil || in.Revision == 0 { // an only member leaves nobody, and keeps its revision
		return err
	}
	from := in.Revision - bump.Survivor - 1 // the raise puts a key, and deletes it
	return memberfile.SaveRecovery(dir, clusterspec.Recovery{Time: time.Now(), From: from, To: in.Revision, Lenient: lenient})
}

// newerSurvivor returns the advice to force another node if one that answers has a newer log, or "".
func (n *Node) newerSurvivor(ctx context.Context, found probes) (string, error) {
	newer, err := n.newerLogs(ctx, found)
	if len(newer) == 0 {
		return "", err
	}
	return fmt.Sprintf("running nodes have a newer Raft log than this one, and forcing it could lose acknowledged writes: %s. "+
		`Remove the flag here, and choose the node as in "When the majority is lost for good" in docs/cluster-recovery.md`,
		newer.names(probeAnswers)), nil
}

func (n *Node) newerLogs(ctx context.Context, found probes) (probes, error) {
	if found.names(probeAnswers) == "" {
		return nil, nil
	}
	own, err := raftlog.Inspect(n.dir)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	newer := slices.DeleteFunc(slices.Clone(found), func(p probe) bool {
		return p.result != probeAnswers || !slices.ContainsFunc(addresses(p.member.PeerURLs), func(address string) bool {
			info, err := n.asMember().AskCluster(ctx, address, false, nil)
			return err == nil && info.End.After(raftpeer.LogEnd{Term: own.LastTerm, Index: own.Last})
		})
	})
	return newer, nil
}

// warnOfOldPeerURLs warns if the settings name none of the peer URLs that forcing has kept.
func (n *Node) warnOfOldPeerURLs(members raftlog.Members) {
	m, ok := members.Member(n.id.Node)
	if !ok || n.isSelf(m) || n.set.automatic { // relocate corrects the list
		return
	}
	n.log.Warnf("the member list has the peer URLs %s for this node, but its settings have %s. If the node has moved, new nodes cannot reach it. Before you add one, run this with the URLs at which they reach it: etcdctl member update %[3]x --peer-urls=%[2]s",
		strings.Join(m.PeerURLs, ","), shellquote.Word(strings.Join(n.self.PeerURLs, ",")), m.ID)
}

// objection decides whether node self, whose log in dir has the members own, may be forced. It returns
// the evidence that the cluster may work without that, with advice, or "". confirmed is layout.ForceConfirmed.
func (all probes) objection(dir string, self uint64, own []clusterspec.Member, confirmed bool) string {
	quorum := all.quorum(self, own) || slices.ContainsFunc(all, func(p probe) bool { return all.quorum(self, p.members) })
	listed := slices.ContainsFunc(all, func(p probe) bool { return hasMember(p.members, self) })
	running, rejecting, badTLS, silent := all.names(probeAnswers), all.names(probeRejects), all.names(probeBadTLS), all.names(probeSilent)
	switch {
	case running != "" && quorum && !listed:
		return fmt.Sprintf("this node was removed from the cluster, which is running (running: %s). "+
			"Remove the flag, and keep this data directory: if another node was forced, it may hold the only copy of acknowledged writes. "+
			`To find out, see "When the majority is lost for good" in docs/cluster-recovery.md. `+
			"To keep the cluster's data, leave those nodes running, and add this node again with an empty directory", running)
	case running != "" && quorum:
		return fmt.Sprintf("the cluster has a majority without forcing (running: %s), and acknowledged writes could be lost: remove the flag. "+
			`If those nodes started with empty directories, see "Nodes that started empty" in docs/cluster-recovery.md`, running)
	case rejecting != "":
		return fmt.Sprintf("the cluster is running and rejects this node: %s. Leave those nodes running, and remove the flag. "+
			"If this node was removed, add it again with an empty data directory", rejecting)
	case badTLS != "":
		return fmt.Sprintf("members are running, but TLS fails between them and this node: %s. "+
			"They may have a majority: fix the TLS error, and remove the flag", badTLS)
	case silent != "" && !confirmed:
		return fmt.Sprintf("members accept connections without answering, and may be starting, perhaps with this flag: %s. "+
			"Use the flag on one node only, and only if the majority is permanently lost. In that case stop the other nodes, delete %s, "+
			"and try again. If they are stopped and only a proxy accepts the connections, rename that file to %s instead",
			silent, filepath.Join(dir, layout.ForceUsed), filepath.Join(dir, layout.ForceConfirmed))
	}
	return ""
}

// quorum reports whether the nodes that answer, with node self, are a majority of the voters among
// members. Such a cluster works if self simply starts.
func (all probes) quorum(self uint64, members []clusterspec.Member) bool {
	voters, up := votersOf(members), 0
	for _, m := range voters {
		if m.ID == self || slices.ContainsFunc(all, func(p probe) bool { return p.member.ID == m.ID && p.result == probeAnswers }) {
			up++
		}
	}
	return up >= majority(len(voters))
}
