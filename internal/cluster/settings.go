package cluster

import (
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/witnessbucket"
	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/s3config"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// settings is a ClusterConfig that was understood.
type settings struct {
	driver.ClusterConfig
	host     system.Host
	s3       s3config.Options
	identity raftlog.Identity // of the node that the data is of, if known
	known    bool
	members  []clusterspec.Member // of InitialCluster, by name and peer URLs
	self     clusterspec.Member   // this node's URLs; ID and Learner are not set
	listen   []endpoint.URL
	tls      listen.TLSFiles
	secure   bool
	makes    bool // the node makes its certificate

	automatic  bool // the node manages its own membership: it has --join, or a token and no list of nodes
	forAnyNode bool // the settings name no address of this machine, so a copy of them is meant to add a node
	requested  bool // ForceNewCluster comes from a memberfile.Request
	hostNamed  bool // the name is the host's, by default
}

// resolve returns the settings of the node in dir, or nil if that is none.
func resolve(dir string, cfg *driver.Config) (*settings, error) {
	c := &settings{ClusterConfig: cfg.Cluster, host: cfg.Host, s3: cfg.S3}
	var err error
	if c.identity, c.known, err = raftlog.Identify(dir); err != nil {
		return nil, durable.Explain(err, dir)
	}
	if c.ForceNewCluster && !c.known {
		return nil, errors.New("--force-new-cluster is for a surviving node of a cluster, and this data directory has no node: check --data-dir, and that its disk is mounted; for a new node, remove the flag")
	}
	if c.DiscoverySRV != "" && c.InitialCluster != "" {
		return nil, errors.New("--discovery-srv and --initial-cluster both name the cluster's nodes: remove one of them")
	}
	name, err := c.resolveJoin(cfg.Name)
	if err != nil {
		return nil, err
	}
	if !c.known && c.InitialCluster == "" {
		if c.InitialCluster, err = single(name, &c.ClusterConfig); c.InitialCluster == "" {
			return nil, err
		}
	}
	if c.Witness, err = witnessbucket.ParseLocation(c.Witness, c.s3); err != nil {
		return nil, fmt.Errorf("--witness: %w", err)
	}
	if err := c.check(); err != nil {
		return nil, err
	}
	if c.members, err = c.Members(); err != nil {
		return nil, err
	}
	if err := c.resolvePeerURLs(name); err != nil {
		return nil, err
	}
	return c, c.resolveTLS()
}

func (c *settings) check() error {
	switch {
	case c.InitialClusterState != driver.ClusterStateNew && c.InitialClusterState != driver.ClusterStateExisting:
		return fmt.Errorf("--initial-cluster-state %s: use new or existing", c.InitialClusterState)
	case c.HeartbeatInterval <= 0 || c.ElectionTimeout < 5*c.HeartbeatInterval:
		return fmt.Errorf("--election-timeout %d must be at least five times --heartbeat-interval %d (milliseconds)", c.ElectionTimeout.Milliseconds(), c.HeartbeatInterval.Milliseconds())
	case c.CorruptCheckTime < 0:
		return fmt.Errorf("--corrupt-check-time %s is negative", c.CorruptCheckTime)
	case c.SnapshotCount == 0:
		return errors.New("--snapshot-count must be at least 1")
	}
	return nil
}

// minLeaseTTL is the shortest TTL of a lease in seconds, as etcd's: one and a half
// election timeouts, so that nobody loses a lease while there is no leader to
// keep it alive.
func (c *settings) minLeaseTTL() int64 {
	ticks := int64(c.ElectionTimeout / c.HeartbeatInterval)
	shortest := time.Duration(3*ticks/2) * c.HeartbeatInterval
	return int64(math.Ceil(shortest.Seconds()))
}

// resolvePeerURLs finds out where this node listens for others, and where they
// reach it.
func (c *settings) resolvePeerURLs(name string) error {
	c.self.Name = name
	for _, m := range c.members {
		if m.Name == name {
			c.self.PeerURLs = m.PeerURLs
		}
	}
	if len(c.InitialAdvertisePeerURLs) > 0 {
		parsed, err := listen.ParseURLs(c.InitialAdvertisePeerURLs)
		if err != nil {
			return fmt.Errorf("--initial-advertise-peer-urls: %w", err)
		}
		advertised := urlStrings(parsed)
		if !c.known && !slices.Equal(slices.Sorted(slices.Values(advertised)), slices.Sorted(slices.Values(c.self.PeerURLs))) {
			return fmt.Errorf("--initial-cluster has %s=%s and --initial-advertise-peer-urls %s: they must be the same",
				name, strings.Join(c.self.PeerURLs, ","), strings.Join(advertised, ","))
		}
		c.self.PeerURLs = advertised
	}
	if !c.known && len(c.self.PeerURLs) == 0 {
		return fmt.Errorf("--initial-cluster does not have this node, %q: add %s=peer-URL, or set --name", name, name)
	}
	listened := c.ListenPeerURLs
	if len(listened) == 0 {
		listened = c.self.PeerURLs
	}
	var err error
	if c.listen, err = listen.ParseURLs(listened); err != nil {
		return fmt.Errorf("--listen-peer-urls: %w", err)
	}
	if len(c.listen) == 0 {
		return errors.New("the data directory belongs to a cluster node: set --listen-peer-urls to the URLs at which the other nodes reach it. " +
			"If a template has dropped the settings of a migration, run keelson join")
	}
	if len(c.self.PeerURLs) == 0 { // it was up before: the cluster knows better
		c.self.PeerURLs = urlStrings(c.listen)
	}
	for _, u := range c.listen {
		if host := u.Host(); u.Network() == "tcp" && host != "" && host != "localhost" && net.ParseIP(host) == nil {
			return fmt.Errorf("%s: listen on an IP address or localhost, not on a name: set --listen-peer-urls", u)
		}
		c.secure = c.secure || u.Secure()
	}
	return c.checkSecure()
}

// checkSecure makes sure that all nodes are reached with TLS, or none: a node
// takes connections, and makes them, in one way.
func (c *settings) checkSecure() error {
	all := urlStrings(c.listen)
	for _, text := range c.Join {
		all = append(all, strings.TrimSpace(text))
	}
	for _, m := range append([]clusterspec.Member{c.self}, c.members...) {
		all = append(all, m.PeerURLs...)
	}
	for _, text := range all {
		if u, err := endpoint.ParseURL(text); err != nil || u.Secure() != c.secure {
			return fmt.Errorf("the peer URLs %s and %s: use https:// for all peer URLs, or for none", all[0], text)
		}
	}
	return nil
}

// checkSameSecurity refuses peer URLs at which the other nodes, which all have TLS or
// none, could not reach a node.
func (c *settings) checkSameSecurity(urls []string) error {
	for _, text := range urls {
		if u, err := endpoint.ParseURL(text); err != nil || u.Secure() != c.secure {
			return fmt.Errorf("%w: %s: use https:// for all peer URLs, or for none", raftlog.ErrBadURLs, text)
		}
	}
	return nil
}

func (c *settings) resolveTLS() error {
	if c.TokenFile != "" {
		return c.resolveToken()
	}
	t := c.PeerTLS
	c.tls = listen.TLSFiles{CertFile: t.CertFile, KeyFile: t.KeyFile, TrustedCAFile: t.TrustedCAFile, AllowedHostnames: t.AllowedHostnames, CRLFile: t.CRLFile, AllowedCNs: t.AllowedCNs, Peers: true}
	if c.makes = t.Auto && t.CertFile == "" && c.secure; c.makes {
		c.tls.Anyone = t.TrustedCAFile == ""
	}
	switch {
	case (t.CertFile == "") != (t.KeyFile == ""):
		return errors.New("--peer-cert-file and --peer-key-file belong together: set both or neither")
	case t.ClientCertAuth && t.TrustedCAFile == "":
		return errors.New("--peer-client-cert-auth needs --peer-trusted-ca-file: name the CA that signs the nodes' certificates")
	case (t.CRLFile != "" || len(t.AllowedCNs) > 0 || c.secure && len(t.AllowedHostnames) > 0) && t.TrustedCAFile == "":
		return errors.New("--peer-crl-file, --peer-cert-allowed-cn and --peer-cert-allowed-hostname need --peer-trusted-ca-file")
	case c.makes:
		return nil
	case t.CertFile == "" && t.TrustedCAFile != "":
		return errors.New("--peer-trusted-ca-file needs --peer-cert-file and --peer-key-file")
	case c.secure && t.CertFile == "":
		return errors.New("an https peer URL needs --peer-cert-file and --peer-key-file, or --token-file")
	}
	if t.CertFile != "" && !c.secure {
		return fmt.Errorf("--peer-cert-file is set, but %s has no TLS: use https:// for all peer URLs", c.listen[0])
	}
	return nil
}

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

// isFounder reports whether this start begins a cluster from a list of its nodes.
func (c *settings) isFounder() bool {
	return !c.known && !c.automatic && c.InitialClusterState == driver.ClusterStateNew
}
