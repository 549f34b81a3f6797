package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/storage/driver"
)

// defaultName is the default of --name, which also names the default data directory.
const defaultName = "default"

// mayFound reports whether a node with --join may create the cluster.
func (c *settings) mayFound() bool {
	return c.ClusterSize > 0 && c.InitialClusterState == driver.ClusterStateNew
}

// resolveJoin checks --join and --cluster-size. With those or --token-file, it also chooses the
// defaults of the advertised URLs and of the name, which it returns.
func (c *settings) resolveJoin(name string) (string, error) {
	if own := driver.ImpliedPeerURL(c.host, &c.ClusterConfig); own != "" {
		c.ListenPeerURLs, c.forAnyNode = []string{own}, true
	}
	join, err := listen.ParseURLs(c.Join)
	listed, hasURL := c.InitialCluster != "" || c.DiscoverySRV != "", len(c.ListenPeerURLs)+len(c.InitialAdvertisePeerURLs) > 0
	switch {
	case err != nil:
		return "", fmt.Errorf("--join: %w", err)
	case c.ClusterSize < 0 || c.ClusterSize > roster.MaxSize:
		return "", fmt.Errorf("--cluster-size %d: use the number of nodes, such as 3", c.ClusterSize)
	case c.ClusterSize > 0 && len(join) == 0:
		return "", errors.New("--cluster-size needs --join: give it a DNS name that resolves to all nodes, or all peer URLs")
	case len(join) > 0 && listed:
		return "", errors.New("--join replaces --initial-cluster and --discovery-srv: remove one of them")
	case len(join) > 0 && !hasURL:
		return "", errors.New("--join needs --listen-peer-urls, at which the other nodes reach this one, such as https://10.0.0.2:2380. " +
			"If the machines have new addresses, run keelson join with those")
	case listed || !hasURL || len(join) == 0 && c.TokenFile == "":
		return name, nil
	}
	c.automatic = true
	host := c.host.Name()
	if c.hostNamed = name == defaultName && host != ""; c.hostNamed {
		name = host
	}
	if len(c.InitialAdvertisePeerURLs) == 0 {
		if err := c.advertiseListeners(host, join); err != nil {
			return "", err
		}
	}
	// The node as a cluster of one, which it founds unless it joins another.
	alone := c.ClusterConfig
	if len(join) > 0 {
		alone.InitialClusterState = driver.ClusterStateNew
	}
	if c.InitialCluster, err = single(name, &alone); c.known {
		return name, nil
	}
	return name, err
}

// advertiseListeners advertises the listeners, with a host that other machines can use in place
// of a wildcard. A node that was up before has its URLs in the member list.
func (c *settings) advertiseListeners(host string, join []endpoint.URL) error {
	urls, err := listen.ParseURLs(c.ListenPeerURLs)
	if err != nil {
		return fmt.Errorf("--listen-peer-urls: %w", err)
	}
	all, _ := clusterspec.LocalNetwork(c.host) // a missing address is reported below
	for i, u := range urls {
		if !u.Wildcard() {
			continue
		}
		var own string
		if c.ClusterSize > 0 && len(join) == 1 && join[0].Network() == "tcp" && net.ParseIP(join[0].Host()) == nil {
			// The name of a StatefulSet's pod, which outlasts its address.
			label, _, _ := strings.Cut(host, ".")
			own = label + "." + join[0].Host()
		} else if own = externalIP(all, u.Host() == "0.0.0.0", join); own == "" && !c.known {
			return fmt.Errorf("--listen-peer-urls %s: this machine has no external address to advertise: set --initial-advertise-peer-urls", u)
		} else if own == "" {
			own = "localhost"
		}
		_, port, _ := net.SplitHostPort(u.Address)
		urls[i].Address = net.JoinHostPort(own, port)
	}
	c.InitialAdvertisePeerURLs = urlStrings(urls)
	return nil
}

// externalIP returns one of this machine's addresses that others may reach, or "". The first may be a
// virtual IP or a bridge's, so it prefers one that join lists. A single URL may itself be a virtual IP.
func externalIP(all clusterspec.Network, onlyIPv4 bool, join []endpoint.URL) (first string) {
	for _, a := range all.Lasting() {
		if !onlyIPv4 || a.IP.To4() != nil {
			if len(join) > 1 && slices.ContainsFunc(join, func(u endpoint.URL) bool { return a.IP.Equal(net.ParseIP(u.Host())) }) {
				return a.IP.String()
			}
			first = cmp.Or(first, a.IP.String())
		}
	}
	return first
}

// resolveToken is resolveTLS with --token-file.
func (c *settings) resolveToken() error {
	t := c.PeerTLS
	if t.CertFile+t.KeyFile+t.TrustedCAFile+t.CRLFile != "" || t.Auto || len(t.AllowedCNs)+len(t.AllowedHostnames) > 0 {
		return errors.New("--token-file replaces the peer certificates: remove it, or the flags that begin with --peer")
	}
	if !c.secure {
		return fmt.Errorf("--token-file is set, but %s has no TLS: use https:// for all peer URLs", c.listen[0])
	}
	c.tls = listen.TLSFiles{TokenFile: c.TokenFile, Peers: true}
	return nil
}
