package embed

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/keelson-io/keelson/pkg/listen/certtest"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// readyNodes starts nodes with these configurations, and waits until all are ready.
func readyNodes(t *testing.T, configs ...Config) []clusterNode {
	t.Helper()
	var nodes []clusterNode
	for _, cfg := range configs {
		nodes = append(nodes, startNode(t, cfg))
	}
	for _, n := range nodes {
		awaitReady(t, n.Server)
	}
	return nodes
}

func awaitReady(t *testing.T, s *Server) {
	t.Helper()
	select {
	case <-s.Ready():
	case <-timeout(t).Done():
		t.Fatalf("%s waits for %s", s.set.Name, s.WaitsFor())
	}
}

func closeNodes(t *testing.T, nodes ...clusterNode) {
	t.Helper()
	for _, n := range nodes {
		if err := n.Close(); err != nil && !errors.Is(err, raftlog.ErrInterrupted) {
			t.Fatal(err)
		}
	}
}

// configsOf returns the configurations of a new cluster of three.
func configsOf(dir string) (configs []Config) {
	for i := 1; i <= 3; i++ {
		configs = append(configs, nodeConfig(dir, i, ClusterStateNew, 1, 2, 3))
	}
	return configs
}

func forced(cfg Config) Config {
	cfg.Cluster.ForceNewCluster = true
	return cfg
}

// refusedStart returns the error of a start that must fail for its configuration.
func refusedStart(t *testing.T, cfg Config, want string) string {
	t.Helper()
	logger, _ := test.NewNullLogger()
	cfg.Logger = logrus.NewEntry(logger)
	s, err := Start(t.Context(), cfg)
	if err == nil {
		_ = s.Close()
	}
	if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), want) {
		t.Fatalf("the start of %s: %v, want %q", cfg.Name, err, want)
	}
	return err.Error()
}

// hasAll checks the number of members, and that the keys exist.
func (n clusterNode) hasAll(t *testing.T, members int, keys ...string) {
	t.Helper()
	if list, err := n.client.MemberList(timeout(t)); err != nil || len(list.Members) != members {
		t.Fatalf("the members are %v, %v, want %d", list, err, members)
	}
	for _, key := range keys {
		if got, err := n.client.Get(timeout(t), key); err != nil || len(got.Kvs) != 1 {
			t.Fatalf("%s: %v, %v", key, got, err)
		}
	}
}

func (n clusterNode) write(t *testing.T, key string) {
	t.Helper()
	for ctx := timeout(t); ; {
		if _, err := n.client.Put(ctx, key, "v"); err == nil {
			return
		} else if ctx.Err() != nil { // else the leader has just changed
			t.Fatal(err)
		}
	}
}

// awaitLine returns the first line of a log that has text.
func awaitLine(t *testing.T, hook *test.Hook, text string) string {
	t.Helper()
	for ctx := timeout(t); ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		for _, e := range hook.AllEntries() {
			if strings.Contains(e.Message, text) {
				return e.Message
			}
		}
	}
	t.Fatalf("the log does not say %q", text)
	return ""
}

// TestForceRefused: one other node of three is a majority with the forced one. A supervisor
// that retries while all are down must not succeed either.
func TestForceRefused(t *testing.T) {
	t.Parallel()
	configs := configsOf(shortDir(t))
	nodes := readyNodes(t, configs...)
	closeNodes(t, nodes[0])
	nodes[1].write(t, "acknowledged")
	closeNodes(t, nodes[2])
	refusedStart(t, forced(configs[0]), "has a majority without forcing (running: n2 at")
	closeNodes(t, nodes[1])
	nodes = readyNodes(t, forced(configs[0]), configs[1], configs[2])
	nodes[0].hasAll(t, 3, "acknowledged")

	// A start without the flag, as advised, makes it usable again.
	closeNodes(t, nodes[0])
	nodes[0] = readyNodes(t, configs[0])[0]
	closeNodes(t, nodes...)
	readyNodes(t, forced(configs[0]))[0].hasAll(t, 1, "acknowledged")
}

// TestForceLeftOn goes through two disasters and a power cut with the flag set all along.
func TestForceLeftOn(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	configs := configsOf(dir)
	nodes := readyNodes(t, configs...)
	nodes[0].write(t, "first")
	closeNodes(t, nodes...)
	survivor := readyNodes(t, forced(configs[0]))[0]
	survivor.hasAll(t, 1, "first")

	// The old nodes cannot be forced as well; they stop, and keep their data.
	refusedStart(t, forced(configs[1]), "running: n1 at")
	if back, _ := start(t, configs[2]); !errors.Is(back.Wait(), raftlog.ErrRemoved) {
		t.Errorf("an old node ends with %v", back.Err())
	}

	if _, err := survivor.client.MemberAdd(timeout(t), []string{"unix://" + dir + "/p4"}); err != nil {
		t.Fatal(err)
	}
	joining := nodeConfig(dir, 4, ClusterStateExisting, 1, 4)
	refusedStart(t, forced(joining), "for a new node, remove the flag")
	joined := readyNodes(t, joining)[0]
	joined.write(t, "second")
	closeNodes(t, joined, survivor)

	s, hook := start(t, forced(configs[0]))
	joined = readyNodes(t, joining)[0]
	joined.hasAll(t, 2, "first", "second")
	closeNodes(t, joined, clusterNode{Server: s})

	advice := regexp.MustCompile(`delete (\S+),`).FindStringSubmatch(awaitLine(t, hook, "--force-new-cluster is ignored"))
	if err := os.Remove(advice[1]); err != nil {
		t.Fatal(err)
	}
	survivor = readyNodes(t, forced(configs[0]))[0]
	survivor.hasAll(t, 1, "first", "second")
	closeNodes(t, survivor)
	readyNodes(t, forced(configs[2]))[0].hasAll(t, 1) // its data is still usable
}

// TestForceBesideStartingNode: a node that listens and does not answer yet may be forced too.
func TestForceBesideStartingNode(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	configs := configsOf(dir)
	closeNodes(t, readyNodes(t, configs...)...)
	starting, err := net.Listen("unix", filepath.Join(dir, "p2"))
	if err != nil {
		t.Fatal(err)
	}
	go func() { // it refuses the flag itself, and exits
		if conn, err := starting.Accept(); err == nil {
			_ = starting.Close()
			_ = conn.Close()
		}
	}()
	refusal := refusedStart(t, forced(configs[0]), "Use the flag on one node only")
	if err := os.Remove(regexp.MustCompile(`delete (\S+),`).FindStringSubmatch(refusal)[1]); err != nil {
		t.Fatal(err)
	}
	readyNodes(t, forced(configs[0]))[0].hasAll(t, 1)
}

// TestForceBesideEarlierNode: a node that was forced a moment earlier sees this one, refuses
// and exits while this one still listens for callers. This one must not be the last one left.
func TestForceBesideEarlierNode(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	configs := configsOf(dir)
	closeNodes(t, readyNodes(t, configs...)...)
	earlier, err := net.Listen("unix", filepath.Join(dir, "p2"))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	asking.Go(func() {
		defer func() { _ = earlier.Close() }()
		conn, err := grpc.NewClient("unix:"+filepath.Join(dir, "p1"), grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: 20 * time.Millisecond, MaxDelay: 20 * time.Millisecond}, MinConnectTimeout: time.Minute}))
		if err != nil {
			t.Error(err)
			return
		}
		_ = conn.Invoke(ctx, "/any/call", &emptypb.Empty{}, &emptypb.Empty{}, grpc.WaitForReady(true)) // any answer will do
		_ = conn.Close()
	})
	refusedStart(t, forced(configs[0]), "Use the flag on one node only")
}

// TestForceWithBadCertificate: members that refuse the handshake are not down.
func TestForceWithBadCertificate(t *testing.T) {
	t.Parallel()
	dir, ca := shortDir(t), certtest.New(t)
	configs := configsOf(dir)
	for i := range configs {
		configs[i] = withPeerTLS(t, configs[i], ca, dir)
	}
	nodes := readyNodes(t, configs...)
	closeNodes(t, nodes[2])
	nodes[0].write(t, "acknowledged")
	ca.IssueAs(t, dir, "n3", func(c *x509.Certificate) {
		c.DNSNames, c.NotBefore, c.NotAfter = []string{"localhost"}, time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour)
	})
	if refusal := refusedStart(t, forced(configs[2]), "TLS fails"); !strings.Contains(refusal, "expired") {
		t.Errorf("the refusal does not name the TLS error: %s", refusal)
	}
	ca.IssueAs(t, dir, "n3", func(c *x509.Certificate) { c.DNSNames = []string{"localhost"} })
	readyNodes(t, configs[2])[0].hasAll(t, 3, "acknowledged")
}

// TestForceRejectedNode: members that deny access are running, and the flag is disarmed.
func TestForceRejectedNode(t *testing.T) {
	t.Parallel()
	dir, ca := shortDir(t), certtest.New(t)
	first := withPeerTLS(t, nodeConfig(dir, 1, ClusterStateNew, 1, 2), ca, dir)
	second := withPeerTLS(t, nodeConfig(dir, 2, ClusterStateNew, 1, 2), ca, dir)
	first.BcryptCost, second.BcryptCost = 4, 4
	nodes := readyNodes(t, first, second)
	enableUsers(t, nodes[0].client)
	closeNodes(t, nodes...)
	alone := readyNodes(t, forced(first))[0]
	// All unix sockets have one host name, so this stands for a host that left the cluster.
	ca.IssueAs(t, dir, "n2", func(c *x509.Certificate) { c.DNSNames = []string{"gone"} })
	refusedStart(t, forced(second), "the cluster is running and rejects this node")
	closeNodes(t, alone)
	retried, hook := start(t, forced(second))
	awaitLine(t, hook, "--force-new-cluster is ignored")
	closeNodes(t, clusterNode{Server: retried})

	root := connect(t, clientv3.Config{Endpoints: readyNodes(t, first)[0].Endpoints(), Username: "root", Password: "pw"})
	if _, err := root.MemberAdd(timeout(t), []string{"unixs://" + dir + "/p2"}); err != nil {
		t.Fatal(err)
	}
	second = withPeerTLS(t, nodeConfig(dir, 2, ClusterStateExisting, 1, 2), ca, dir)
	second.DataDir += "-empty"
	readyNodes(t, second)
}

// TestReadyIsPublished: as soon as any signal says that a node is ready, the member list has
// its client URLs, also after a restart with other ones.
func TestReadyIsPublished(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	configs := configsOf(dir)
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
			for ctx := timeout(t); !signals[(i+2*round+1)%3](n.Server); time.Sleep(time.Millisecond) {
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
		closeNodes(t, nodes...)
	}
}

func answersOK(s *Server, path string) bool {
	w := httptest.NewRecorder()
	s.http.Handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	return w.Code == http.StatusOK
}
