package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"

	"github.com/keelson-io/keelson/internal/format/clusterid"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/listen"
)

// single returns the InitialCluster of a node that has peer URLs and is told of no
// cluster: as in etcd, the node is a cluster of its own, to which others are added. It
// is empty if there are no peer URLs.
func single(name string, c *driver.ClusterConfig) (string, error) {
	switch {
	case c.DiscoverySRV != "" && len(c.InitialAdvertisePeerURLs) == 0:
		return "", errors.New("--discovery-srv needs --initial-advertise-peer-urls, which says which of the nodes this one is")
	case c.DiscoverySRV != "": // Open asks for the others
	case c.InitialClusterState != driver.ClusterStateNew: // clients would find a server that is empty
		return "", fmt.Errorf("--initial-cluster-state=%s needs --initial-cluster: list the nodes of the cluster to join, as comma-separated name=peer-URL", c.InitialClusterState)
	}
	urls, flag := c.InitialAdvertisePeerURLs, "--initial-advertise-peer-urls"
	if len(urls) == 0 {
		urls, flag = c.ListenPeerURLs, "--listen-peer-urls"
	}
	parsed, err := listen.ParseURLs(urls)
	if err != nil {
		return "", fmt.Errorf("%s: %w", flag, err)
	}
	var all []string
	for _, u := range parsed {
		if u.Wildcard() { // etcd's default, too; member update changes it
			_, port, _ := net.SplitHostPort(u.Address)
			u.Address = net.JoinHostPort("localhost", port)
		}
		all = append(all, name+"="+u.String())
	}
	return strings.Join(all, ","), nil
}

// adoptClusterID settles the ID that clients see when a single server's database becomes
// that of a new cluster's node; see raftlog.Log.StoredClusterID. A node that begins alone
// keeps the ID. One that begins with others is empty, and must agree with them.
func (n *Node) adoptClusterID(ctx context.Context) error {
	if n.set.known || len(n.first) == 0 || !sqlite.IsDatabase(filepath.Join(n.dir, sqlite.FileName)) {
		return nil
	}
	log, err := sqlite.Open(ctx, sqlite.Options{Dir: n.dir, Space: n.space, Logger: n.log})
	if err != nil {
		return err
	}
	head, err := log.Head(ctx)
	switch {
	case err != nil:
	case len(n.first) == 1:
		var id uint64
		if id, err = log.ClusterID(ctx, n.id.Cluster); err == nil && id == 0 {
			err = log.SetClusterID(ctx, clusterid.Legacy)
		}
	case head == 0:
		err = log.SetClusterID(ctx, n.id.Cluster)
	}
	return errors.Join(err, log.Close())
}
