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
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/cluster/raftpeer"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/durable"
	"github.com/keelson-io/keelson/pkg/listen"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// probeTimeout is how long a member has to answer before a cluster is forced.
const probeTimeout = 3 * time.Second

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

// probeResult is what a member's peer URLs do.
type probeResult int

const (
	probeDown         probeResult = iota
	probeSilent                   // something accepts connections, but does not say what it is
	probeBadTLS                   // one side refuses the other's certificate
	probeRejects                  // a node answers that this one is no member
	probeOtherHistory             // a node answers for a cluster with the same IDs and another origin
	probeAnswers
)

// probe is the outcome of asking one member.
type probe struct {
	member  raftlog.Member
	result  probeResult
	members []raftlog.Member // as it knows them, if it answers
	problem string           // of probeBadTLS and probeRejects
}

type probes []probe

// probeAll asks the other members, and those that their answers name: this node's list may
// be out of date. The node already listens, so of two nodes that are forced at the same
// time at least one sees the other. accepted are addresses that accepted a connection before.
func (n *Node) probeAll(ctx context.Context, members []raftlog.Member, accepted []string) (all probes) {
	for len(members) > 0 {
		first := len(all)
		for _, m := range members {
			if m.ID != n.id.Node && !slices.ContainsFunc(all, func(p probe) bool { return p.member.ID == m.ID }) {
				all = append(all, probe{member: m})
			}
		}
		var asking sync.WaitGroup
		for i := first; i < len(all); i++ {
			asking.Go(func() { n.ask(ctx, &all[i], accepted) })
		}
		asking.Wait()
		members = nil
		for _, p := range all[first:] {
			members = append(members, p.members...)
		}
	}
	return all
}

// ask fills in p. A member is down only if none of its URLs accepts a connection, or if
// another cluster or a node without data answers there.
func (n *Node) ask(ctx context.Context, p *probe, before []string) {
	for _, address := range addresses(p.member.PeerURLs) {
		// A node that refuses the flag itself exits while it is being asked.
		accepted := slices.Contains(before, address) || accepts(ctx, address)
		creds, badTLS := n.credentials(), new(atomic.Pointer[error])
		if creds != nil {
			creds = &probing{TransportCredentials: creds, failed: badTLS}
		}
		asking, cancel := context.WithTimeout(ctx, probeTimeout)
		cluster, members, other, err := raftlog.AskHistory(asking, n.dir, address, creds)
		cancel()
		switch {
		case err == nil && cluster == n.id.Cluster && other:
			p.result, p.problem = probeOtherHistory, ""
			return
		case err == nil && cluster == n.id.Cluster:
			p.result, p.members, p.problem = probeAnswers, members, ""
			return
		case err == nil, status.Code(err) == noDataCode:
		case status.Code(err) == codes.PermissionDenied:
			p.result, p.problem = probeRejects, status.Convert(err).Message()
		case badTLS.Load() != nil && p.result < probeBadTLS:
			p.result, p.problem = probeBadTLS, (*badTLS.Load()).Error()
		default:
			// A node that has moved to the address of a lost member finds its own listener there.
			if !slices.Contains(addresses(n.self.PeerURLs), address) && (accepted || accepts(ctx, address)) {
				p.result = max(p.result, probeSilent)
			}
			n.log.WithError(err).WithField("address", address).Info("a member does not answer")
		}
	}
}

// probing are credentials that keep a TLS error, which gRPC would turn into text.
type probing struct {
	credentials.TransportCredentials
	failed *atomic.Pointer[error]
}

// ClientHandshake implements credentials.TransportCredentials.
func (c *probing) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := c.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if errors.Is(err, listen.ErrHandshake) {
		c.failed.Store(&err)
	}
	return conn, info, err
}

// Clone implements credentials.TransportCredentials.
func (c *probing) Clone() credentials.TransportCredentials {
	return &probing{TransportCredentials: c.TransportCredentials.Clone(), failed: c.failed}
}

// accepting returns the addresses of other members at which anything listens.
func (n *Node) accepting(ctx context.Context, members []raftlog.Member) (found []string) {
	var mu sync.Mutex
	var dialing sync.WaitGroup
	for _, m := range members {
		for _, address := range addresses(m.PeerURLs) {
			dialing.Go(func() {
				if m.ID != n.id.Node && accepts(ctx, address) {
					mu.Lock()
					defer mu.Unlock()
					found = append(found, address)
				}
			})
		}
	}
	dialing.Wait()
	return found
}

// accepts reports whether anything listens at address.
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

// names lists the members with this result.
func (all probes) names(result probeResult) string {
	var names []string
	for _, p := range all {
		if p.result == result {
			name := strings.TrimSpace(p.member.Name + " at " + strings.Join(p.member.PeerURLs, ","))
			if p.problem != "" {
				name += " (" + p.problem + ")"
			}
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}
