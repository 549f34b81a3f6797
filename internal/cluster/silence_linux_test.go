package cluster_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/cluster"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/embedtest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

// TestEmptiedFirstNodeServesNothing: as under kubeadm, its settings name only itself.
func TestEmptiedFirstNodeServesNothing(t *testing.T) {
	cluster.SetFirstNodePause(t, time.Hour) // a new node on loopback must not pause at all
	dir := testaid.ShortDir(t)
	cfg := embedtest.Config(dir, 1, 1)
	first := embedtest.StartAll(t, cfg)[0]
	addLearner(t, first, dir, 2)
	second := embedtest.StartAll(t, embedtest.Joining(dir, 2, 1, 2))[0]
	nodetest.CloseNodes(t, first)
	for _, cfg := range []embed.Config{cfg, onlyListening(cfg, dir, 1)} {
		testaid.Must(t, os.RemoveAll(cfg.DataDir))
		refusedStart(t, cfg, "has been up before")
	}

	// It remembers the call, until the operator decides for a new cluster.
	nodetest.CloseNodes(t, second)
	marker := filepath.Join(cfg.DataDir, "raft", "claimed")
	refusedStart(t, cfg, "delete "+marker)
	testaid.Must(t, os.Remove(marker))
	write(t, embedtest.StartAll(t, cfg)[0], "k")
}

// TestEmptyMemberBesideSlowPeer is TestClusterRefusesEmptyMember on a machine so busy that the first question times out.
func TestEmptyMemberBesideSlowPeer(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	cfg := embedtest.Config(dir, 2, 1, 2)
	nodes := embedtest.StartAll(t, embedtest.Config(dir, 1, 1, 2), cfg)
	write(t, nodes[0], "k")
	nodetest.CloseNodes(t, nodes[1])
	testaid.Must(t, os.RemoveAll(cfg.DataDir))

	testaid.Must(t, os.Rename(dir+"/p1", dir+"/real"))
	slow, err := new(net.ListenConfig).Listen(t.Context(), "unix", dir+"/p1")
	testaid.Must(t, err)
	defer slow.Close()
	done := make(chan error, 1)
	go func() {
		conn, err := slow.Accept()
		if err == nil {
			_, _ = io.Copy(io.Discard, conn) // until the node gives up
			err = errors.Join(conn.Close(), os.Rename(dir+"/real", dir+"/p1"))
		}
		done <- err
	}()
	refusedStart(t, cfg, "has been up before")
	testaid.Must(t, <-done)
}

func TestEmptyPairWaitsForWitness(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	for _, flag := range []string{"join", "initial-cluster"} {
		t.Run(flag, func(t *testing.T) {
			t.Parallel()
			share := filepath.Join(testaid.ShortDir(t), "share") // a node that stops does not wait for its last write there
			all := newMachines(t, 2)
			for i, m := range all {
				m.cfg.Name, m.cfg.Cluster.Witness = fmt.Sprint("n", i), share
				if flag == "join" {
					m.join(all...).cfg.Cluster.ClusterSize = 2
				} else {
					m.cfg.Cluster.InitialCluster = "n0=" + all[0].url() + ",n1=" + all[1].url()
				}
				m.start()
			}
			all[0].waits("cannot check whether --witness")
			testaid.Must(t, os.Mkdir(share, 0o700))
			all[0].serves().shows("can lose 1 node")
			for _, m := range all {
				m.wipe()
			}
			for _, m := range all {
				m.start()
			}
			all[0].waits("has the records of a cluster")
		})
	}
}

// backUp leaves the machine empty, with a snapshot on its own disk that has this key.
func (m *machine) backUp(key string) {
	m.startAlone().put(key)
	testaid.Eventually(m.t, "a snapshot", func() bool {
		files, _ := filepath.Glob(m.cfg.Backup.Dir + "/keelson-*-[2-9]-*.db")
		return len(files) > 0
	})
	m.wipe()
}

func machinesWithSnapshots(t *testing.T, count int) []*machine {
	dir := t.TempDir() // first, so that it outlives the nodes
	all := newMachines(t, count)
	for _, m := range all {
		m.cfg.Backup = embed.BackupConfig{Schedule: "@every 1s", Dir: filepath.Join(dir, m.ip), RestoreIfEmpty: true, MachineName: m.ip}
	}
	return all
}

func TestNewestSnapshotFoundsCluster(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all := machinesWithSnapshots(t, 3)
	all[1].backUp("older")
	made := time.Now().Unix()
	testaid.Eventually(t, "the next second", func() bool { return time.Now().Unix() > made })
	all[2].backUp("k")
	for _, m := range all {
		m.cfg.Cluster.ClusterSize = 3
		m.join(all...).start()
	}
	if !strings.Contains(all[2].serves().said(), "restored the snapshot") {
		t.Fatal("the newest snapshot was not restored")
	}
	oneCluster("k", all...)
}

// TestFirstNodeWaitsForPeersSnapshot: the first node has no --join, and the other no --cluster-size.
func TestFirstNodeWaitsForPeersSnapshot(t *testing.T) {
	tier.Full(t)
	cluster.SetFirstNodePause(t, 5*time.Second)
	all := machinesWithSnapshots(t, 2)
	a, b := all[0], all[1]
	b.backUp("k")
	b.join(a).start().waits("no member")
	a.start().waits("set --join and --cluster-size on every node")
	a.cfg.Cluster.ClusterSize, b.cfg.Cluster.ClusterSize = 2, 2
	a.join(all...).start().waits("give it --cluster-size")
	b.join(all...).start()
	oneCluster("k", all...)
}
