package cluster

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/net/lookup"
	"github.com/keelson-io/keelson/internal/storage/driver"
)

// resolver looks up DNS records for discover.
type resolver interface {
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
	LookupHost(ctx context.Context, host string) ([]string, error)
}

// dns is another one in tests.
var dns resolver = systemResolver{net.DefaultResolver}

type systemResolver struct{ *net.Resolver }

// LookupHost shares its answers with the connections to peers.
func (systemResolver) LookupHost(ctx context.Context, host string) ([]string, error) {
	return lookup.Host(ctx, host)
}

// discover sets InitialCluster in c, the settings of the node self, to the nodes in the
// SRV records of DiscoverySRV. It also sets the node's own peer URL to the one in the
// records: with different URLs the nodes would make different clusters.
func discover(ctx context.Context, self string, c *driver.ClusterConfig) error {
	advertised, err := listen.ParseURLs(c.InitialAdvertisePeerURLs)
	if err != nil {
		return fmt.Errorf("--initial-advertise-peer-urls: %w", err)
	}
	scheme, service := "http", "etcd-server"
	own := map[string]bool{} // addresses of this node
	for _, u := range advertised {
		if u.Secure() {
			scheme, service = "https", "etcd-server-ssl"
		}
		all, err := addressesOf(ctx, u.Address)
		if err != nil {
			return fmt.Errorf("--initial-advertise-peer-urls: %w", err)
		}
		for _, a := range all {
			own[a] = true
		}
	}
	if c.DiscoverySRVName != "" {
		service += "-" + c.DiscoverySRVName
	}
	_, records, err := dns.LookupSRV(ctx, service, "tcp", c.DiscoverySRV)
	if err != nil {
		return fmt.Errorf("--discovery-srv: %w", err)
	}
	var nodes, urls []string
	for _, r := range records {
		address := net.JoinHostPort(strings.TrimSuffix(r.Target, "."), strconv.Itoa(int(r.Port)))
		all, err := addressesOf(ctx, address)
		if err != nil { // without this node the list would make another cluster
			return fmt.Errorf("--discovery-srv: %w", err)
		}
		name, url := address, scheme+"://"+address // others say themselves what they are called
		if slices.ContainsFunc(all, func(a string) bool { return own[a] }) {
			name, urls = self, append(urls, url)
		}
		nodes = append(nodes, name+"="+url)
	}
	if len(urls) == 0 {
		return fmt.Errorf("--discovery-srv: the records _%s._tcp.%s name %q, and none is an address of this node: %s", service, c.DiscoverySRV, nodes, strings.Join(c.InitialAdvertisePeerURLs, ","))
	}
	slices.Sort(nodes)
	c.InitialCluster, c.InitialAdvertisePeerURLs, c.DiscoverySRV = strings.Join(nodes, ","), urls, ""
	return nil
}

// addressesOf returns the addresses that host:port leads to, with the port.
func addressesOf(ctx context.Context, address string) ([]string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	found, err := dns.LookupHost(ctx, host)
	for i := range found {
		found[i] = net.JoinHostPort(found[i], port)
	}
	return found, err
}
