package cluster_test

import (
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

	"github.com/keelson-io/keelson/internal/health/probe"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// shows waits until the status has all texts, and returns it. A text that begins with ! must be missing.
func (m *machine) shows(texts ...string) (status string) {
	m.t.Helper()
	p := probe.Prober{Config: remote.Config{Endpoints: m.cfg.ListenClientURLs}, Timeout: 30 * time.Second}
	testaid.Eventually(m.t, m.ip+" shows "+strings.Join(texts, ", "), func() bool {
		r, err := p.Report(m.t.Context())
		status = r.Text()
		return err == nil && !slices.ContainsFunc(texts, func(text string) bool {
			if phrase, absent := strings.CutPrefix(text, "!"); absent {
				return testaid.Says(m.t, status, phrase)
			}
			return !regexp.MustCompile(text).MatchString(status)
		})
	})
	return status
}

// TestWipedFirstNodeWithWitness: a node without --join loses its disk while its peer is down.
func TestWipedFirstNodeWithWitness(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	share, empty := filepath.Join(t.TempDir(), "share"), t.TempDir() // first, so that they outlive the nodes
	all := newMachines(t, 2)
	a, b := all[0], all[1]
	a.cfg.Cluster.Witness, b.cfg.Cluster.Witness = share, share
	a.start().waits("does not exist")
	testaid.Must(t, os.Mkdir(share, 0o700))
	a.serves().put("k")
	b.join(a).start().serves()
	for {
		b.shows("can lose 1 node")
		if a.halt(); strings.Contains(b.shows("is running alone|ran alone last"), "is running alone") {
			break
		}
		a.start() // on a busy machine it had begun to run alone, and could not hand over
	}
	b.put("k")
	b.halt()
	a.wipe().start().waits("has the records of a cluster")
	a.join(b).start()
	b.start()
	oneCluster("k", a, b)

	// Without a token. Data of its own lets a node start, as does an empty location.
	b.halt()
	a.wipe().join().cfg.Cluster.TokenFile = ""
	a.cfg.Cluster.ListenPeerURLs = []string{strings.Replace(a.url(), "https", "http", 1)}
	a.start().waits("has the records of a cluster")
	a.startAlone().put("k")
	a.start().serves()
	a.wipe().cfg.Cluster.Witness = empty
	a.start().serves()
}

// TestWipedFirstNodeGivesWay: without a witness, the node learns of its cluster only when that is back.
// It then stops for good, however long it has served, and whether or not it has its old IDs.
func TestWipedFirstNodeGivesWay(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	for founder, name := range []string{"old IDs", "other IDs"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			all := newMachines(t, 2)
			a, b := all[0], all[1]
			for _, m := range all { // a node with data does not wait before it founds a cluster
				m.startAlone().put("k")
			}
			all[founder].start().serves()
			all[1-founder].wipe().join(all[founder]).start()
			oneCluster("k", all...)
			b.halt()
			a.wipe().join().startAlone().put("astray")
			a.start().serves()
			b.start()
			a.refuses("takes this node for")
			b.halt()
			a.start().refuses("To keep this node's cluster")
			testaid.Must(t, os.Remove(regexp.MustCompile(`delete (\S+)\. To`).FindStringSubmatch(a.err.Error())[1]))
			oneCluster("astray", a.start())
		})
	}
}

func TestStatusOfRivalAndMissingNode(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all := newMachines(t, 2)
	a, b := all[0], all[1]
	for _, m := range all {
		m.cfg.Cluster.ClusterSize = 1
		m.join(m).start().serves().put("k")
	}
	a.cfg.Cluster.ClusterSize = 2
	a.join(a, b).start().serves().shows("has found another cluster", "has 1 member, but its size is 2")
	b.cfg.Cluster.ClusterSize = 2
	oneCluster("k", a, b.wipe().join(a).start())
	a.shows("follower", "!another cluster", "!its size")

	b.cfg.Cluster.ClusterSize = 3
	b.start().serves()
	a.shows("has 2 members, but its size is 3")
	b.cfg.Cluster.ClusterSize = 2
	b.start().serves()
	a.shows("follower", "!not serving", "!its size")
}

// TestStatusOfEmptyRivalOfGrownCluster: the first two nodes start empty, and their --join omits the third.
func TestStatusOfEmptyRivalOfGrownCluster(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all := newMachines(t, 3)
	a, b, c := all[0], all[1], all[2]
	for _, m := range all[:2] {
		m.cfg.Cluster.ClusterSize = 2
		m.join(a, b).start()
	}
	a.serves().put("k")
	oneCluster("k", a, b, c.join(a).start())
	a.shows("can lose 1 node", "!another cluster")
	for _, m := range all {
		m.halt()
	}
	a.wipe().start()
	b.wipe().start().serves()
	c.start()
	a.shows("has found another cluster")
}

func TestStatusOfFailedWitnessMove(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	old, next := t.TempDir(), filepath.Join(t.TempDir(), "share") // first, so that they outlive the nodes
	all := newMachines(t, 2)
	a, b := all[0], all[1]
	a.cfg.Cluster.Witness, b.cfg.Cluster.Witness = old, old
	a.start().serves()
	b.join(a).start().serves().shows("can lose 1 node")
	a.cfg.Cluster.Witness = next
	a.start().serves().shows("can lose 1 node", "only when both nodes", "!has not taken effect")
	b.cfg.Cluster.Witness = next
	b.start().serves().shows("has not taken effect.*does not exist")
	testaid.Must(t, os.Mkdir(next, 0o700))
	b.shows("Witness: +"+regexp.QuoteMeta(next), "can lose 1 node", "!has not taken effect", "!only when both nodes")
}

// newPair starts two nodes with a witness and the settings of docs/two-nodes.md, and puts the key k.
func newPair(t *testing.T) (a, b *machine) {
	t.Helper()
	share := t.TempDir() // first, so that it outlives the nodes
	all := newMachines(t, 2)
	for _, m := range all {
		m.cfg.Cluster.Witness, m.cfg.Cluster.ClusterSize = share, 2
		m.join(all...).start()
	}
	for _, m := range all {
		m.serves().shows("can lose 1 node")
	}
	all[0].put("k")
	oneCluster("k", all...)
	return all[0], all[1]
}

// TestWipedPairWithWitness: both nodes start before their disks are mounted.
func TestWipedPairWithWitness(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	a, b := newPair(t)
	a.halt()
	b.wipe()
	a.wipe().start()
	b.start()
	testaid.Eventually(t, "a node waits or serves", func() bool {
		return strings.Contains(a.said(), "all nodes are empty, but") || a.running.Load() != nil
	})
	if a.running.Load() != nil {
		t.Fatal("the empty nodes have formed a cluster")
	}
	b.startAlone().put("restored")
	oneCluster("restored", a, b.start())
	a.shows("can lose 1 node")
}

// TestEmptyPairWithHiddenWitness: the storage accepts writes, but lists none of its objects.
func TestEmptyPairWithHiddenWitness(t *testing.T) {
	storage := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			w.WriteHeader(http.StatusPreconditionFailed)
			return
		}
		_, _ = w.Write([]byte("<ListBucketResult></ListBucketResult>"))
	}))
	t.Cleanup(storage.Close)
	t.Setenv("AWS_ENDPOINT_URL_S3", storage.URL)
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
	all := newMachines(t, 2)
	for _, m := range all {
		m.cfg.Cluster.Witness, m.cfg.Cluster.ClusterSize = "s3://bucket/site", 2
		m.join(all...).start()
	}
	a := all[0]
	testaid.Eventually(t, "a node waits or serves", func() bool {
		return strings.Contains(a.said(), "all nodes are empty, and cannot check") || a.running.Load() != nil
	})
	if a.running.Load() != nil {
		t.Fatal("the empty nodes have formed a cluster")
	}
}

// TestMemberReturnsDuringWitnessCheck: a cluster's only member gets its disk back while its empty partner waits for the witness.
func TestMemberReturnsDuringWitnessCheck(t *testing.T) {
	tier.Gate(t)
	asked, answer := make(chan struct{}), make(chan struct{})
	ask := sync.OnceFunc(func() { close(asked) })
	storage := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/a/") {
			ask()
			select {
			case <-answer:
			case <-t.Context().Done():
			}
		}
		if r.Method == http.MethodPut {
			w.WriteHeader(http.StatusPreconditionFailed)
			return
		}
		_, _ = w.Write([]byte("<ListBucketResult><Contents><Key>a/" + objstore.ProbeName + "</Key></Contents></ListBucketResult>"))
	}))
	t.Cleanup(storage.Close)
	t.Setenv("AWS_ENDPOINT_URL_S3", storage.URL)
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
	all := newMachines(t, 2)
	a, b := all[0], all[1]
	b.start().serves().put("k")
	b.halt()
	testaid.Must(t, os.Rename(b.cfg.DataDir, b.cfg.DataDir+".away"))
	for m, prefix := range map[*machine]string{a: "a", b: "b"} {
		m.cfg.Cluster.Witness, m.cfg.Cluster.ClusterSize = "s3://bucket/"+prefix, 2
		m.join(all...).start()
	}
	testaid.Eventually(t, "the witness is asked", func() bool { return closed(asked) })
	b.wipe()
	testaid.Must(t, os.Rename(b.cfg.DataDir+".away", b.cfg.DataDir))
	b.start().serves()
	close(answer)
	testaid.Eventually(t, "a node joins or founds", func() bool { return a.running.Load() != nil || closed(a.ended) })
	if testaid.Says(t, a.said(), "no node has a cluster") {
		t.Fatal("the empty node has founded a second cluster")
	}
	oneCluster("k", a, b)
}

// TestStatusOfSplitPair: each node has dropped the other, so neither calls the other as a member.
func TestStatusOfSplitPair(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	a, b := newPair(t)
	a.halt()
	b.halt()
	for _, m := range []*machine{a, b} {
		m.cfg.Cluster.ForceNewCluster = true
		m.start().serves().halt()
		m.cfg.Cluster.ForceNewCluster = false
	}
	a.start().serves()
	b.start().serves().shows("has found another cluster")
	oneCluster("k", a, b.wipe().start())
	a.shows("follower", "!another cluster")
}
