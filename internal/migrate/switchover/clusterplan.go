package switchover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// Nodes names the control plane nodes, if there are several.
func (p *Plan) Nodes() []string {
	if p.Cluster == nil {
		return nil
	}
	return p.Cluster.names(func(int) bool { return true })
}

// inspectMembers finds the nodes, and checks what a single node need not.
func (c cluster) inspectMembers(ctx context.Context) (err error) {
	if !c.Etcd {
		return ErrSeveral.Errorf("the cluster has several control plane nodes, but no etcd on this one")
	}
	c.TLS = c.distribution().localEtcd()
	if c.Members, c.Self, err = c.healthyMembers(ctx); err != nil {
		return err
	}
	if err := cmp.Or(c.checkNodeCount(ctx), c.checkPeers(ctx, runsEtcd)); err != nil {
		return err
	}
	if uid, err := c.clusterUID(ctx); err != nil || uid != c.UID {
		return fmt.Errorf("this node's API server must be running: %w", cmp.Or(err, errors.New("it serves a different cluster")))
	}
	if _, err := c.terms(); err != nil {
		return err
	}
	switch {
	case c.ConfigFile == "":
		return ErrLayout.Errorf("the keelson service has no configuration file")
	case exists(c.Root + TokenFile):
		return fmt.Errorf("%s is left from an earlier cluster: move it away", TokenFile)
	}
	return c.CheckSettings(c.nodeSettings())
}

// healthyMembers asks the current datastore. Each node checks its own member, so together they check all.
func (c cluster) healthyMembers(ctx context.Context) (members []member, self int, _ error) {
	err := c.withStore(ctx, c.OnKeelson, func(ctx context.Context, s store) error {
		if protected, err := remote.Protected(ctx, s.Client); err != nil || protected {
			return cmp.Or(err, ErrLayout.Errorf("it requires a login"))
		}
		alarms, err := s.AlarmList(ctx)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(alarms.Alarms, func(a *pb.AlarmMember) bool { return alarm(a.MemberID).isOurs() }) {
			return errors.New("a migration has not finished on another node: keelson status names it")
		}
		for _, a := range alarms.Alarms {
			if c.OnKeelson || a.Alarm != pb.AlarmType_NOSPACE { // see full.go
				return fmt.Errorf("it has the alarm %s", a.Alarm)
			}
		}
		list, err := s.MemberList(ctx)
		if err == nil {
			members, self, err = sortMembers(list.Members, list.Header.MemberId)
		}
		return err
	})
	if err != nil {
		return nil, 0, fmt.Errorf("%s is not ready for a migration: %w", c.Datastore(c.OnKeelson), err)
	}
	return members, self, nil
}

func sortMembers(list []*pb.Member, own uint64) (members []member, self int, _ error) {
	slices.SortFunc(list, func(a, b *pb.Member) int { return slices.Compare(a.PeerURLs, b.PeerURLs) })
	for _, m := range list {
		url := strings.Join(m.PeerURLs, ",")
		switch _, err := netip.ParseAddrPort(strings.TrimPrefix(url, "https://")); {
		case m.IsLearner || m.Name == "":
			return nil, 0, fmt.Errorf("the member at %s is still joining", url)
		case err != nil:
			return nil, 0, ErrLayout.Errorf("the peer URL of %s, %s, is not a single https URL with an IP address", m.Name, url)
		case slices.ContainsFunc(members, func(other member) bool { return other.Name == m.Name }):
			return nil, 0, ErrLayout.Errorf("two members are named %s", m.Name)
		case m.ID == own:
			self = len(members)
		}
		members = append(members, member{m.Name, url})
	}
	return members, self, nil
}

// checkNodeCount finds API servers that would stay behind.
func (c cluster) checkNodeCount(ctx context.Context) error {
	nodes, err := c.list(ctx, "/api/v1/nodes?labelSelector=node-role.kubernetes.io/control-plane")
	if err == nil && len(nodes) != len(c.Members) {
		return ErrSeveral.Errorf("the cluster has %d control plane nodes, but %s has %d members", len(nodes), c.Datastore(c.OnKeelson), len(c.Members))
	}
	return err
}

func (c cluster) checkPeers(ctx context.Context, want program) error {
	peers, err := c.probePeers(ctx)
	if i := slices.IndexFunc(peers, func(p program) bool { return p != want }); err == nil && i >= 0 {
		return fmt.Errorf("cannot reach %s on %s at %s: all control plane nodes must be up", want, c.Members[i].Name, c.Members[i].PeerURL)
	}
	return err
}

// adoptBackups accepts the backups of an earlier attempt, in which this node's keelson may never have started.
func (c cluster) adoptBackups(ctx context.Context) bool {
	var keys map[string]string
	_ = c.withStore(ctx, false, func(ctx context.Context, s store) (err error) {
		keys, _, err = s.read(ctx) // without them, the backups count as another store's
		return err
	})
	for _, node := range c.Members {
		if id := keys[keyStore+node.Name]; id != "" && c.CheckBackups(ctx, id) == nil {
			c.StoreID = id
			return true
		}
	}
	return false
}

// checkStored checks a plan for a cluster that runs on keelson, or whose migration was interrupted.
func (c cluster) checkStored(ctx context.Context) error {
	if c.detached && c.toKeelson {
		c.Unfinished = true
	}
	if c.Stage == stageDecided && c.OnKeelson && !c.Back && !c.toKeelson { // the way back is open even if the API does not start
		c.Unfinished = false
	}
	if err := c.checkUntouched(ctx); err != nil || c.Unfinished || c.toKeelson {
		return err
	}
	c.Back, c.Unserved = true, false
	members, _, err := c.healthyMembers(ctx)
	if err != nil {
		return err
	}
	if !slices.EqualFunc(members, c.Members, func(a, b member) bool { return a.PeerURL == b.PeerURL }) {
		return ErrSeveral.Errorf("the members have changed since the migration, so the old etcd cluster cannot return")
	}
	if err := c.checkNodeCount(ctx); errors.Is(err, ErrSeveral) { // the way back also works without the API
		return err
	}
	if _, err := etcdState(ctx, c.retiredDatabase()); err != nil {
		return ErrLayout.Errorf("cannot read etcd's old data: %w", err)
	}
	if err := cmp.Or(c.checkPeers(ctx, runsKeelson), c.distribution().checkBack(ctx)); err != nil {
		return err
	}
	return cmp.Or(c.checkEtcdRoom(ctx), durable.CheckRoom(c.Old, 2*c.Bytes, 0))
}

// checkUntouched fails if the machine may have served a datastore that the journal takes for stopped.
func (c cluster) checkUntouched(ctx context.Context) error {
	if !c.retired() && (c.OnKeelson || c.Stage == stageCopied || c.Stage == stageVoted) {
		return ErrByHand.Errorf("%s was changed after the migration was interrupted", c.oldFiles()[0])
	}
	if c.OnKeelson {
		return nil
	}
	err := c.distribution().checkUnswitched(ctx)
	if errors.Is(err, ErrSwitched) {
		return ErrByHand.Errorf("%s, although the nodes have not agreed on that", err.Error())
	}
	return err
}

// isAbandoned reports whether keelson's data is the node that the last migration has left behind.
func (c cluster) isAbandoned() bool {
	if c.Unserved && layout.Inspect(c.DataDir).Marker == layout.Restoring {
		return true
	}
	return c.AbandonedNode != 0 && c.AbandonedNode == c.nodeID()
}

func (c cluster) nodeID() uint64 {
	id, _, _ := raftlog.Identify(c.DataDir) // 0 matches nothing
	return id.Node
}
