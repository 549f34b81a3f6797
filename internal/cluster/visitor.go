package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/sirupsen/logrus"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/net/dialing"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// Visitor is a command that has a cluster's token. It needs no login, and no running node on its own machine.
type Visitor struct {
	Dir       string // the machine's data directory, which may be in use
	TokenFile string
	Host      system.Host // the zero value is this machine
}

func (v Visitor) node() (*Node, error) {
	quiet := logrus.NewEntry(&logrus.Logger{Level: logrus.PanicLevel})
	certs, err := listen.LoadCerts(listen.TLSFiles{TokenFile: v.TokenFile, Peers: true}, quiet)
	return &Node{host: v.Host, dir: v.Dir, log: quiet, certs: certs}, err
}

// Look asks the nodes at peerURLs, and all members that they or the data directory know. own has this machine's peer URLs.
func (v Visitor) Look(ctx context.Context, own, peerURLs []string) (view clusterspec.View, _ error) {
	n, err := v.node()
	if err != nil {
		return view, err
	}
	stored := n.readStored(&view)
	stored.Recovery = memberfile.LoadRecovery(v.Dir)
	named := addresses(slices.Concat(own, peerURLs, memberfile.Load(v.Dir).PeerURLs))
	seen := sight(ctx, n, append(named, memberAddresses(view.Known)...), profile{})
	seen.describe(&view, stored, own)
	seen.describeSides(&view, stored, own)
	for _, d := range seen {
		if d.err == nil || slices.Contains(addresses(own), d.address) {
			continue
		}
		view.Failure = errors.Join(view.Failure, d.err)
		if view.Leader.ID == 0 && n.accepts(ctx, d.address) {
			view.Doubt = errors.Join(view.Doubt, d.err)
		}
	}
	for _, p := range seen.nodes() {
		if view.Leader.ID == 0 && view.Follower == "" && p.Leader != 0 && hasQuorum(ctx, n, p) {
			view.Follower = p.String()
		}
	}
	if view.Leader.ID != 0 {
		shared, _ := n.callAny(ctx, view.Leader.PeerURLs, methodSettings, profile{}) // only a cluster with a token has them
		view.Settings = shared.Settings
	} else if view.Own.ID != 0 && view.Damage == nil {
		err = n.compareLogs(ctx, &view, seen.of(stored))
	}
	return view, errors.Join(err, ctx.Err())
}

// readStored describes the node in the data directory, and returns its identity.
func (n *Node) readStored(view *clusterspec.View) profile {
	id, known, err := raftlog.Identify(n.dir)
	view.Own.ID, view.Damage = id.Node, err
	if !known {
		return profile{}
	}
	in, err := raftlog.Inspect(n.dir)
	if err != nil {
		view.Damage = err
		return profile{Cluster: id.Cluster, ID: id.Node}
	}
	view.Known, view.Damage, view.Written = in.LastPeers, in.Retired, in.Written
	if file, err := os.Stat(filepath.Join(n.dir, layout.Database)); err == nil && view.Written.IsZero() {
		view.Written = file.ModTime() // it has just taken the last entries of the Raft log
	}
	if m, listed := (raftlog.Members{Members: in.LastPeers}).Member(id.Node); listed {
		view.Own = m
	}
	return profile{Cluster: id.Cluster, ID: id.Node, History: in.DataID, Revision: in.Revision}
}

// describe adds the answers to view. own has the URLs of the machine whose data has the identity stored.
func (all sightings) describe(view *clusterspec.View, stored profile, own []string) {
	var local, others []profile
	for _, d := range all {
		if slices.Contains(addresses(own), d.address) {
			local = append(local, d.nodes...)
		}
	}
	for _, d := range all {
		for _, p := range d.nodes {
			switch isLocal := slices.ContainsFunc(local, func(l profile) bool { return l.ID == p.ID && l.Process == p.Process }); {
			case isLocal:
				view.Running, view.Serving = true, p.serves()
				view.Empty = p.Cluster == 0 && !p.HasData
			case len(p.Members) == 0:
			case p.ID == stored.ID && !p.otherCluster(stored):
				view.Original = d.address
				fallthrough
			default:
				others = append(others, p)
			}
		}
	}
	isSplit := func(p profile) bool { return slices.ContainsFunc(others, p.splitFrom) }
	split := slices.ContainsFunc(local, isSplit)
	local = slices.DeleteFunc(local, isSplit)
	members := slices.DeleteFunc(slices.Concat(others, local), func(p profile) bool { return len(p.Members) == 0 })
	for i, p := range members {
		if p.otherCluster(members[0]) {
			continue
		}
		if i < len(others) {
			view.Up = append(view.Up, p.ID)
		}
		view.Foreign = split || stored.ID != 0 && p.otherCluster(stored)
		if p.ID == p.Leader {
			view.Leader = clusterspec.Member{ID: p.ID, PeerURLs: p.claimed()}
		}
		if p.ID == p.Leader || view.Members == nil {
			view.Members = p.Members
		}
	}
	if i := slices.IndexFunc(others, func(p profile) bool { return p.otherCluster(others[0]) || p.splitFrom(others[0]) }); i >= 0 {
		view.Split = []string{others[0].String(), others[i].String()}
		view.Sides = [2]clusterspec.Side{others[0].side(), others[i].side()}
	}
}

// describeSides follows describe. It finds the addresses of the leader's cluster, and compares that with this machine's data.
func (all sightings) describeSides(view *clusterspec.View, stored profile, own []string) {
	nodes := all.nodes()
	i := slices.IndexFunc(nodes, func(p profile) bool {
		return p.ID != 0 && p.ID == view.Leader.ID && slices.Equal(p.claimed(), view.Leader.PeerURLs)
	})
	if view.Split != nil {
		return
	}
	here, there := stored.side(), clusterspec.Side{}
	if i >= 0 {
		there = nodes[i].side()
	}
	for _, d := range all {
		for _, p := range d.nodes {
			if p.ID == stored.ID && slices.Contains(addresses(own), d.address) {
				here.Revision = max(here.Revision, p.Revision)
			}
			if i < 0 || p.otherCluster(nodes[i]) || !hasMember(nodes[i].Members, p.ID) || !hasMember(p.Members, nodes[i].ID) {
				continue
			}
			view.Reached = append(view.Reached, d.address)
			there.Recovery = cmp.Or(there.Recovery, p.Recovery) // only the recovered node has it
		}
	}
	here.Name = "this machine"
	view.Sides = [2]clusterspec.Side{here, there}
	if there.Revision > 0 && here.Left(there) && !hasMember(view.Known, view.Leader.ID) && stored.ID != 0 {
		view.Foreign = true // the old cluster still lists a forced node
	}
}

func (n *Node) compareLogs(ctx context.Context, view *clusterspec.View, seen sightings) error {
	var survivors probes
	found := seen.detours(view.Members)
	for _, m := range without(view.Members, view.Own.ID) {
		if m.PeerURLs = found.urlsOf(m); seen.has(m.ID, m.PeerURLs) {
			survivors = append(survivors, probe{member: m, result: probeAnswers})
		}
	}
	newer, err := n.newerLogs(ctx, survivors)
	for _, p := range newer {
		view.Newer = append(view.Newer, p.member.Name)
	}
	return err
}

// State reports whether a node answers at peerURL, and whether it serves.
func (v Visitor) State(ctx context.Context, peerURL string) (running, serving bool) {
	n, err := v.node()
	if err != nil {
		return false, false
	}
	p, err := n.callAny(ctx, []string{peerURL}, methodDescribe, profile{})
	return err == nil, p.serves()
}

// Resize asks the leader for a change, if to has a size, and returns the roster as it was before. An older release has none.
func (v Visitor) Resize(ctx context.Context, leader clusterspec.Member, to roster.Resize) (before roster.Roster, err error) {
	n, err := v.node()
	if err != nil {
		return before, err
	}
	for _, address := range addresses(leader.PeerURLs) {
		asking, cancel := dialing.WithTimeout(ctx, 3*joinTimeout, address)
		err = n.caller().Call(asking, address, address, "/"+joinService+"/"+methodResize, to, &before)
		cancel()
		if err == nil || status.Code(err) == codes.Unimplemented {
			return before, nil
		}
	}
	return before, fmt.Errorf("the leader does not answer for the cluster's roster: %s", status.Convert(err).Message())
}

// Remove asks the leader to remove a member for good. It succeeds for a former one.
func (v Visitor) Remove(ctx context.Context, leader clusterspec.Member, id uint64) error {
	n, err := v.node()
	if err != nil {
		return err
	}
	if _, err := n.callAny(ctx, leader.PeerURLs, methodRemove, profile{ID: id}); err != nil && !errors.Is(err, raftlog.ErrMemberNotFound) {
		return fmt.Errorf("removing member %x: %w", id, err)
	}
	return nil
}
