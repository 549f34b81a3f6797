// Package embedtest runs servers and the members of a cluster in the test's process.
package embedtest

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/cluster"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/clustertest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/pkg/embed"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// Config configures node number i in dir. The nodes with the numbers in initial form its new cluster.
func Config(dir string, i int, initial ...int) embed.Config {
	var all clustertest.Members
	for _, n := range initial {
		all = append(all, clustertest.NewMember(dir, fmt.Sprint("n", n)))
	}
	m := clustertest.NewMember(dir, fmt.Sprint("n", i))
	return embed.Config{
		Name: m.Name, DataDir: m.DataDir, ListenClientURLs: []string{m.ClientURL},
		Cluster: embed.ClusterConfig{
			InitialCluster: all.InitialCluster(), InitialClusterState: embed.ClusterStateNew,
			HeartbeatInterval: 20 * time.Millisecond, ElectionTimeout: 500 * time.Millisecond,
			AnyReconfig: true, // tests need not wait
		},
	}
}

// Joining is Config for a node that joins an existing cluster.
func Joining(dir string, i int, initial ...int) embed.Config {
	cfg := Config(dir, i, initial...)
	cfg.Cluster.InitialClusterState = embed.ClusterStateExisting
	return cfg
}

// Configs configures a new cluster of the nodes 1 to size, and applies the changes to each node.
func Configs(dir string, size int, changes ...func(*embed.Config)) (all []embed.Config) {
	var initial []int
	for i := range size {
		initial = append(initial, i+1)
	}
	for _, i := range initial {
		cfg := Config(dir, i, initial...)
		for _, change := range changes {
			change(&cfg)
		}
		all = append(all, cfg)
	}
	return all
}

// WithPeerTLS gives a node a certificate of ca in dir, whose common name is the node's name.
func WithPeerTLS(t *testing.T, cfg embed.Config, ca *certtest.Authority, dir string) embed.Config {
	t.Helper()
	trusted, own := filepath.Join(dir, "peer-ca.crt"), filepath.Join(dir, cfg.Name)
	ca.Write(t, trusted)
	ca.IssueAs(t, dir, cfg.Name, func(c *x509.Certificate) { c.DNSNames = []string{"localhost"} })
	cfg.Cluster.InitialCluster = strings.ReplaceAll(cfg.Cluster.InitialCluster, "unix://", "unixs://")
	cfg.Cluster.PeerTLS = embed.TLS{CertFile: own + ".crt", KeyFile: own + ".key", TrustedCAFile: trusted}
	return cfg
}

// Node is a clustertest.Node, or a single server.
type Node struct {
	*embed.Server // of the last start

	Config embed.Config
	Log    *test.Hook
	Client func() *clientv3.Client // the first call connects

	// After Spy: both sides of the contract between the server and its data directory.
	Owner  driver.Server
	Member *cluster.Node // nil for a single server
	ID     uint64

	t *testing.T
}

// New returns a node that does not run yet. By default it has a temporary directory, and a unix socket there.
func New(t *testing.T, cfg embed.Config) *Node {
	if cfg.DataDir == "" {
		cfg.DataDir = testaid.ShortDir(t)
	}
	if cfg.ListenClientURLs == nil {
		cfg.ListenClientURLs = []string{"unix://" + filepath.Join(cfg.DataDir, "k.sock")}
	}
	logger, hook := test.NewNullLogger()
	cfg.Logger = logrus.NewEntry(logger)
	n := &Node{Config: cfg, Log: hook, t: t}
	n.Client = sync.OnceValue(func() *clientv3.Client { return etcdtest.Connect(t, clientv3.Config{Endpoints: n.Endpoints()}) })
	return n
}

// Start starts a node, and does not wait for a leader.
func Start(t *testing.T, cfg embed.Config) *Node {
	t.Helper()
	n := New(t, cfg)
	n.Start()
	return n
}

// StartAll starts nodes together, and waits until all serve.
func StartAll(t *testing.T, configs ...embed.Config) (nodes []*Node) {
	for _, cfg := range configs {
		nodes = append(nodes, New(t, cfg))
	}
	return clustertest.Start(nodes...)
}

// Launch is Start for a test that looks at the error, and closes the server itself.
func (n *Node) Launch(ctx context.Context) (err error) {
	n.Server, err = embed.Start(context.WithValue(ctx, nodeKey{}, n), n.Config)
	return err
}

// Start implements clustertest.Node.
func (n *Node) Start() {
	n.t.Helper()
	if n.Server != nil {
		_ = n.Close() // its cleanup looks at the error
	}
	testaid.Must(n.t, n.Launch(context.Background()))
	s := n.Server
	n.t.Cleanup(func() {
		if err := s.Close(); err != nil && !errors.Is(err, eventlog.ErrRemoved) && !errors.Is(err, raftlog.ErrInterrupted) {
			n.t.Errorf("close: %v", err)
		}
	})
}

// AwaitReady implements clustertest.Node.
func (n *Node) AwaitReady() {
	n.t.Helper()
	select {
	case <-n.Ready():
	case <-testaid.Context(n.t).Done():
		n.t.Fatalf("%s waits for %s", n.Config.Name, n.WaitsFor())
	}
}
