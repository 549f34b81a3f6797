package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/net/lookup"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/registry"
)

// parseCluster refuses settings with which the node could not start afterwards. A node with --join
// gets a single server's data, from which it founds the cluster.
func (r *recovery) parseCluster(c driver.ClusterConfig) error {
	r.Founder = len(c.Join) > 0
	members, err := c.Members()
	switch {
	case err != nil:
		return config.Usagef("%s", err)
	case r.rejoin && (len(c.Join) == 0 || r.to.Directory() == ""):
		return config.Usagef("--rejoin needs --join in this node's settings, or the empty node would start a second cluster: set it to the peer URLs of all nodes")
	case r.rejoin:
	case len(members) > 1:
		r.Config.Cluster = c
	case c.DiscoverySRV != "":
		return config.Usagef("a restore cannot use --discovery-srv: add --initial-cluster with the names and peer URLs of all nodes")
	case c.InitialClusterToken != driver.DefaultClusterToken:
		r.Config.Cluster.InitialClusterToken = c.InitialClusterToken
	}
	return nil
}

// checkPeers returns a datalog.ErrInUse if another node is running, since it would keep serving the old data.
func (r *recovery) checkPeers(ctx context.Context) error {
	c := r.DataFlags.Config.Server.NodeConfig()
	members, _ := c.Members() // parseCluster has checked them
	members = append(members, registry.Members(r.to.Directory())...)
	urls := slices.Clone(c.Join)
	for _, m := range members {
		urls = append(urls, m.PeerURLs...)
	}
	slices.Sort(urls)
	peers, err := listen.ParseURLs(slices.Compact(urls))
	dialer := &lookup.Dialer{From: cli.HostOf(ctx), Timeout: 2 * time.Second}
	for _, u := range peers {
		if conn, err := dialer.DialContext(ctx, u.Network(), u.Address); err == nil {
			return errors.Join(advice.Tag(fmt.Errorf("the cluster's node at %s is running. If most nodes are healthy, you need no backup: "+
				"keelson restore --rejoin lets this node get their data", u), datalog.ErrInUse), conn.Close())
		}
	}
	return err
}

// emptyNode is --rejoin.
func (r *recovery) emptyNode(ctx context.Context) error {
	record := lineage.Load(r.to.Directory())
	blank := record.Began == lineage.Reset && !record.Served // the operator has reset every node
	if !blank && r.old.Obstacle == "" && r.old.Revision > 1 && !registry.IsNode(r.to.Directory()) {
		return fmt.Errorf("nothing was changed: %s has the data of a restore or of a single server: use --rejoin only on the other nodes", r.to)
	}
	r.announce("Empties:   %s\nCopy:      %s", r.to, cmp.Or(r.kept, "none"))
	if r.DryRun {
		return r.foreseeCopy(mvcc.State{})
	}
	r.report.Changed = r.kept != "" || !restore.IsEmpty(r.to.Directory())
	err := r.change(ctx, mvcc.State{}, func() error { return restore.Empty(r.to.Directory()) })
	if err == nil {
		r.note("\nThis node is empty, and gets its data from the others.")
		r.note("Next: once no node has the old data, start keelson%s on all of them.", r.how("start"))
	}
	return err
}
