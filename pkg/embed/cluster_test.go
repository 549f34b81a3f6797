package embed

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// clusterNode gives the tests inside this package access to a node of Fixture.
type clusterNode struct {
	*Server
	client *clientv3.Client
}

func startNode(t *testing.T, cfg Config) clusterNode {
	t.Helper()
	s, _ := start(t, cfg)
	return clusterNode{s, clientOf(t, s)}
}

func startNodes(t *testing.T, configs ...Config) (nodes []clusterNode) {
	t.Helper()
	for _, cfg := range configs {
		nodes = append(nodes, startNode(t, cfg))
	}
	return nodes
}

func leaderAmong(t *testing.T, nodes []clusterNode) (leader, follower clusterNode) {
	t.Helper()
	return nodetest.AwaitLeader(t, nodes, func(n clusterNode) raftlog.Status {
		return n.backend.newest().data.(interface{ Status() raftlog.Status }).Status()
	})
}

func awaitReady(t *testing.T, s *Server) {
	t.Helper()
	select {
	case <-s.Ready():
	case <-testaid.Context(t).Done():
		t.Fatalf("%s waits for %s", s.set.Name, s.WaitsFor())
	}
}

// TestReadyIsPublished: as soon as any signal says that a node is ready, the member list has
// its client URLs, also after a restart with other ones.
func TestReadyIsPublished(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	configs := Fixture.Configs(dir, 3)
	signals := []func(*Server) bool{
		func(s *Server) bool { return answersOK(s, "/readyz") },
		func(s *Server) bool { return answersOK(s, "/health") },
		func(s *Server) bool { return s.WaitsFor() == "" },
	}
	for round := range 2 {
		var nodes []clusterNode
		for i, cfg := range configs {
			cfg.AdvertiseClientURLs = []string{fmt.Sprintf("unix://%s/advertised%d-%d", dir, i, round)}
			nodes = append(nodes, startNode(t, cfg))
		}
		for i, n := range slices.Backward(nodes) {
			for ctx := testaid.Context(t); !signals[(i+2*round+1)%3](n.Server); time.Sleep(time.Millisecond) {
				if ctx.Err() != nil {
					t.Fatalf("%s is not ready", n.set.Name)
				}
			}
			for _, m := range n.backend.node.Members() {
				if m.ID == n.backend.memberID && !slices.Equal(m.ClientURLs, n.advertise) {
					t.Errorf("start %d: %s is ready, and the member list has %v", round+1, n.set.Name, m.ClientURLs)
				}
			}
		}
		nodetest.CloseNodes(t, nodes...)
	}
}

func answersOK(s *Server, path string) bool {
	w := httptest.NewRecorder()
	s.http.Handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	return w.Code == http.StatusOK
}

// TestLeftoverForceKeepsHistory: only a flag that is obeyed lets the history restart.
func TestLeftoverForceKeepsHistory(t *testing.T) {
	t.Parallel()
	cfg := Fixture.Config(testaid.ShortDir(t), 1, 1)
	var n *Server
	for _, cfg.Cluster.ForceNewCluster = range []bool{false, true} {
		n, _ = start(t, cfg)
		awaitReady(t, n)
		nodetest.CloseNodes(t, n)
	}
	if n.backend.aboutToForce() {
		t.Error("a leftover flag counts as obeyed")
	}
	testaid.Must(t, os.Remove(filepath.Join(cfg.DataDir, "raft", "force-new-cluster.used")))
	if !n.backend.aboutToForce() {
		t.Error("a new flag counts as ignored")
	}
}

// TestPeerWarnings: each setting that lets clients get around their rights is warned of when
// users are enabled later, and the advised ones are not.
func TestPeerWarnings(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{"http": "whoever reaches", "one CA": "also signs clients", "two CAs": "", "named nodes": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, ca := testaid.ShortDir(t), certtest.New(t)
			cfg := Fixture.WithPeerTLS(t, Fixture.Config(dir, 1, 1), ca, dir)
			switch name {
			case "http":
				cfg.Cluster.InitialCluster, cfg.Cluster.PeerTLS = "n1=http://127.0.0.1:0", TLS{}
			case "two CAs":
				ca = certtest.Named(t, "clients")
			case "named nodes":
				cfg.Cluster.PeerTLS.AllowedCNs = []string{"n1"}
			}
			ca.Write(t, filepath.Join(dir, "ca.crt"))
			ca.Issue(t, dir, "server")
			cfg.TLS = TLS{CertFile: filepath.Join(dir, "server.crt"), KeyFile: filepath.Join(dir, "server.key"), TrustedCAFile: filepath.Join(dir, "ca.crt")}
			cfg.ListenClientURLs, cfg.BcryptCost = append(cfg.ListenClientURLs, fmt.Sprintf("unixs://%s/secure", dir)), 4
			s, hook := start(t, cfg)
			awaitReady(t, s)
			if want == "" {
				if warning := s.peerWarning(); warning != "" {
					t.Error(warning)
				}
				return
			}
			etcdtest.EnableUsers(t, etcdtest.Connect(t, clientv3.Config{Endpoints: []string{s.Endpoint()}}))
			testaid.AwaitLine(t, hook, want)
		})
	}
}
