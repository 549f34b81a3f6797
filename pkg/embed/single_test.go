package embed

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestClusterOfOne: a server with peer URLs and no --initial-cluster is a node, as in
// etcd: others can be added to it.
func TestClusterOfOne(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	peer := "unix://" + dir + "/p1"
	for name, c := range map[string]ClusterConfig{
		"listens":    {ListenPeerURLs: []string{peer}},
		"advertises": {InitialAdvertisePeerURLs: []string{peer}},
	} {
		cfg := Config{Name: "n1", DataDir: dir + "/" + name, ListenClientURLs: []string{"unix://" + dir + "/c1"}, Cluster: c}
		first := startNode(t, cfg)
		if _, err := first.client.Put(timeout(t), "k", "v"); err != nil {
			t.Fatalf("%s: Put: %v", name, err)
		}
		members, err := first.client.MemberList(timeout(t))
		if err != nil || len(members.Members) != 1 || !slices.Equal(members.Members[0].PeerURLs, []string{peer}) {
			t.Errorf("%s: members %v, %v", name, members, err)
		}
		if _, err := first.client.MemberAddAsLearner(timeout(t), []string{"unix://" + dir + "/p2"}); err != nil {
			t.Fatalf("%s: MemberAdd: %v", name, err)
		}
		second := startNode(t, nodeConfig(dir+"/"+name, 2, ClusterStateExisting, 1, 2).withPeers(dir))
		awaitNames(timeout(t), t, first, 2)
		for _, n := range []clusterNode{second, first} {
			if err := n.Close(); err != nil {
				t.Errorf("%s: Close: %v", name, err)
			}
		}
		again := startNode(t, cfg)
		if got, err := again.client.Get(timeout(t), "k"); err != nil || len(got.Kvs) != 1 {
			t.Errorf("%s: after a restart: %v, %v", name, got, err)
		}
		if err := again.Close(); err != nil {
			t.Errorf("%s: Close: %v", name, err)
		}
	}
}

// withPeers is the configuration of a node whose peer URLs are below dir.
func (c Config) withPeers(dir string) Config {
	c.Cluster.InitialCluster = "n1=unix://" + dir + "/p1,n2=unix://" + dir + "/p2"
	return c
}

// TestWithoutCluster: flags that matter only in a cluster do not make a server a node, and
// the log says so. Flags that tell a server to join a cluster never start it alone.
func TestWithoutCluster(t *testing.T) {
	t.Parallel()
	for flag, c := range map[string]ClusterConfig{
		"--witness":                    {Witness: "/nowhere/share"},
		"--wal-dir":                    {WALDir: "/nowhere/wal"},
		"--heartbeat-interval":         {HeartbeatInterval: 50 * time.Millisecond},
		"--election-timeout":           {ElectionTimeout: 3 * time.Second},
		"--snapshot-count":             {SnapshotCount: 7},
		"--corrupt-check-time":         {CorruptCheckTime: time.Hour},
		"--peer-cert-file":             {PeerTLS: TLS{CertFile: "x"}},
		"--peer-key-file":              {PeerTLS: TLS{KeyFile: "x"}},
		"--peer-trusted-ca-file":       {PeerTLS: TLS{TrustedCAFile: "x"}},
		"--peer-client-cert-auth":      {PeerTLS: TLS{ClientCertAuth: true}},
		"--peer-cert-allowed-hostname": {PeerTLS: TLS{AllowedHostnames: []string{"x"}}},
		"":                             {InitialClusterState: ClusterStateNew, InitialClusterToken: "mine"},
	} {
		dir := shortDir(t)
		s, hook := start(t, Config{DataDir: dir, ListenClientURLs: []string{"unix://" + dir + "/k.sock"}, Cluster: c})
		said := ""
		for _, e := range hook.AllEntries() {
			if strings.HasPrefix(e.Message, "these flags have no effect on a server without a cluster") {
				said, _ = e.Data["flags"].(string)
			}
		}
		if said != flag {
			t.Errorf("with %q the log says %q", flag, said)
		}
		if err := s.Close(); err != nil {
			t.Errorf("%s: %v", flag, err)
		}
	}
	for _, c := range []ClusterConfig{{InitialClusterState: ClusterStateExisting}, {InitialClusterState: ClusterStateExisting, ListenPeerURLs: []string{"http://127.0.0.1:1"}}} {
		if err := (Config{DataDir: t.TempDir(), Cluster: c}).Validate(); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), "--initial-cluster-state=existing needs --initial-cluster") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
