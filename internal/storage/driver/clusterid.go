package driver

import (
	"cmp"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
)

// etcdPeerURL is the default of etcd's --initial-advertise-peer-urls.
const etcdPeerURL = "http://localhost:2380"

// NewClusterID returns the cluster ID for new data outside a cluster: the one that a
// single etcd with the same token and advertised peer URLs would have.
func (c *Config) NewClusterID() uint64 {
	urls := c.Cluster.InitialAdvertisePeerURLs
	if len(urls) == 0 {
		urls = []string{etcdPeerURL}
	}
	id, _ := clusterspec.NewMembers(cmp.Or(c.Cluster.InitialClusterToken, DefaultClusterToken), []clusterspec.Member{{PeerURLs: urls}})
	return id
}

// ImportClusterID returns the cluster ID for an import: NewClusterID, or 0 without a token.
func (c *Config) ImportClusterID() uint64 {
	if c.Cluster.InitialClusterToken == "" {
		return 0
	}
	return c.NewClusterID()
}
