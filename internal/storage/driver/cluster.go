package driver

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/net/endpoint"
)

// The values of ClusterConfig.InitialClusterState.
const (
	ClusterStateNew      = "new"
	ClusterStateExisting = "existing"
)

// DefaultClusterToken is the default of etcd.
const DefaultClusterToken = "etcd-cluster"

// ClusterConfig has the fields of embed.ClusterConfig, and three of embed.Internal. They are described there.
type ClusterConfig struct {
	InitialCluster           string
	InitialClusterState      string
	InitialClusterToken      string
	InitialAdvertisePeerURLs []string
	ListenPeerURLs           []string

	DiscoverySRV, DiscoverySRVName string

	TokenFile     string
	Join          []string
	ClusterSize   int
	SizeGenerated bool
	Shared        map[string]string
	Inherit       func(peerURL string, shared map[string]string) error

	Witness string

	WALDir string

	HeartbeatInterval time.Duration
	ElectionTimeout   time.Duration
	SnapshotCount     uint64

	CorruptCheckTime    time.Duration
	InitialCorruptCheck bool

	AnyReconfig bool

	ForceNewCluster bool

	PeerTLS endpoint.TLSConfig
}

// ImpliedPeerURL returns the URL of the machine h if a node with a token is given none, or else "".
// All nodes can so have the same settings.
func ImpliedPeerURL(h system.Host, c *ClusterConfig) string {
	if c.TokenFile == "" || len(c.ListenPeerURLs)+len(c.InitialAdvertisePeerURLs) > 0 {
		return ""
	}
	own, _ := clusterspec.LocalNetwork(h) // the server then asks for the URL
	return own.OwnURL(c.Join)
}

// Members parses InitialCluster, which is name=URL,name=URL,… and repeats the name for
// each URL of a node. The members have no ids yet.
func (c ClusterConfig) Members() (members []clusterspec.Member, err error) {
	for _, part := range strings.Split(c.InitialCluster, ",") {
		if part = strings.TrimSpace(part); part == "" {
			continue
		}
		name, text, ok := strings.Cut(part, "=")
		name = strings.TrimSpace(name)
		u, err := endpoint.ParseURL(strings.TrimSpace(text))
		if !ok || name == "" || err != nil {
			return nil, fmt.Errorf("--initial-cluster: %q is not name=URL, as in node1=https://10.0.0.1:2380", part)
		}
		at := slices.IndexFunc(members, func(m clusterspec.Member) bool { return m.Name == name })
		if at < 0 {
			at = len(members)
			members = append(members, clusterspec.Member{Name: name})
		}
		for _, m := range members {
			if slices.Contains(m.PeerURLs, u.String()) {
				return nil, fmt.Errorf("--initial-cluster: %s is listed twice: every node needs its own URL", u)
			}
		}
		members[at].PeerURLs = append(members[at].PeerURLs, u.String())
	}
	return members, nil
}

// FlagsForNodes returns the flags that were set and have an effect only in a cluster.
func (c ClusterConfig) FlagsForNodes() (flags []string) {
	for _, f := range []struct {
		name string
		set  bool
	}{
		{"--listen-peer-urls", len(c.ListenPeerURLs) > 0},
		{"--initial-advertise-peer-urls", len(c.InitialAdvertisePeerURLs) > 0},
		{"--token-file", c.TokenFile != ""},
		{"--join", len(c.Join) > 0},
		{"--cluster-size", c.ClusterSize != 0},
		{"--witness", c.Witness != ""},
		{"--discovery-srv", c.DiscoverySRV != ""},
		{"--initial-cluster-state", c.InitialClusterState != ClusterStateNew},
		{"--wal-dir", c.WALDir != ""},
		{"--heartbeat-interval", c.HeartbeatInterval != clusterspec.DefaultHeartbeatInterval},
		{"--election-timeout", c.ElectionTimeout != clusterspec.DefaultElectionTimeout},
		{"--snapshot-count", c.SnapshotCount != clusterspec.DefaultSnapshotCount},
		{"--corrupt-check-time", c.CorruptCheckTime != 0},
		{"--strict-reconfig-check", c.AnyReconfig},
		{"--peer-cert-file", c.PeerTLS.CertFile != ""},
		{"--peer-key-file", c.PeerTLS.KeyFile != ""},
		{"--peer-trusted-ca-file", c.PeerTLS.TrustedCAFile != ""},
		{"--peer-client-cert-auth", c.PeerTLS.ClientCertAuth},
		{"--peer-cert-allowed-hostname", len(c.PeerTLS.AllowedHostnames) > 0},
		{"--peer-cert-allowed-cn", len(c.PeerTLS.AllowedCNs) > 0},
		{"--peer-crl-file", c.PeerTLS.CRLFile != ""},
		{"--peer-auto-tls", c.PeerTLS.Auto},
	} {
		if f.set {
			flags = append(flags, f.name)
		}
	}
	return flags
}

// formsCluster are the FlagsForNodes that ask for a cluster. The others only tune one, so any server may keep them.
var formsCluster = []string{
	"--listen-peer-urls", "--initial-advertise-peer-urls", "--join", "--cluster-size", "--discovery-srv", "--initial-cluster-state",
}

// CheckShared refuses the settings that ask for a cluster, which a shared database does not need. It accepts
// all that a single server does. name is the kind of the database.
func (c ClusterConfig) CheckShared(name string) error {
	flags := slices.DeleteFunc(c.FlagsForNodes(), func(flag string) bool { return !slices.Contains(formsCluster, flag) })
	switch {
	case c.ForceNewCluster:
		return errors.New("--force-new-cluster is for a surviving node of a cluster, and a shared database has no nodes: remove the flag")
	case c.InitialCluster != "":
		return fmt.Errorf("--initial-cluster is for SQLite: several keelson servers on one %s database need no cluster of their own: remove the flag", name)
	case len(flags) > 0:
		return fmt.Errorf("several keelson servers on one %s database need no cluster of their own: remove %s",
			name, strings.Join(flags, ", "))
	}
	return nil
}
