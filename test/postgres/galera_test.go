package postgres

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// galeraPair is a Galera Cluster of two nodes, with all instances on the first. When that
// is lost, an administrator makes the second go on alone.
type galeraPair struct {
	t       *testing.T
	nodes   []*harness.GaleraNode
	serving *harness.GaleraNode
	stopped bool // whether the second is stopped
}

func startGaleraPair(t *testing.T) *pair {
	t.Helper()
	g := harness.StartGalera(t, 2)
	s := &galeraPair{t: t, nodes: g.Nodes, serving: g.Nodes[0]}
	p := &pair{cluster: &cluster{t: t, log: func() []faults.Event { return readMariaDB(t, s.serving.MySQL) }}, replication: s}
	for n := range failoverInstances {
		i := &instance{name: string(rune('a' + n))}
		i.Server = startInstance(t, i.name, g.URL(0, schema))
		p.instances = append(p.instances, i)
		if n == 0 {
			keepInMariaDB(t, s.serving.MySQL)
		}
	}
	return p
}

func (s *galeraPair) caughtUp() {
	s.t.Helper()
	if !s.stopped {
		inSync(s.t, s.nodes[1].MySQL)
	}
}

func (s *galeraPair) disconnect() {
	s.t.Helper()
	if err := s.nodes[1].Stop(); err != nil {
		s.t.Fatal(err)
	}
	s.stopped = true
}

func (s *galeraPair) failOver() {
	s.t.Helper()
	if err := s.nodes[0].Kill(); err != nil {
		s.t.Fatal(err)
	}
	if s.stopped {
		if err := s.nodes[1].Bootstrap(); err != nil {
			s.t.Fatal(err)
		}
	} else {
		harness.Eventually(s.t, "the node that is left has no majority", func() bool {
			return slices.Equal(inMariaDB(s.t, s.nodes[1].MySQL, "SHOW STATUS LIKE 'wsrep_cluster_status'"), []string{"wsrep_cluster_status\tnon-Primary"})
		})
		inMariaDB(s.t, s.nodes[1].MySQL, "SET GLOBAL wsrep_provider_options = 'pc.bootstrap=true'")
	}
	s.serving = s.nodes[1]
}

// TestGaleraFailover: one node of two is lost, and the other goes on with all its data.
func TestGaleraFailover(t *testing.T) {
	tier.Scheduled(t, "galera")
	t.Parallel()
	testFailover(t, startFailover(t, startGaleraPair(t)))
}

// TestGaleraThatLoses: a cluster is restarted from a node that had ended before the
// others. Their later acknowledged writes are lost, and keelson must notice it.
func TestGaleraThatLoses(t *testing.T) {
	tier.Scheduled(t, "galera")
	t.Parallel()
	testFailoverThatLoses(t, startFailover(t, startGaleraPair(t)))
}

// TestGalera runs three instances on a Galera Cluster of three nodes. The nodes are
// killed, paused and cut off, one by one and all at once. No acknowledged write may be
// lost, and the history must be linearizable, both with all instances on one node and
// with each on its own.
func TestGalera(t *testing.T) {
	tier.Scheduled(t, "galera")
	for name, first := range map[string]func(instance int) int{
		"one node":    func(int) int { return 0 },
		"a node each": func(instance int) int { return instance },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testGalera(t, first)
		})
	}
}

// galeraHarm is a fault in a Galera Cluster. victim is one of the nodes, other another
// one.
type galeraHarm struct {
	name string
	do   func(g *harness.Galera, victim, other *harness.GaleraNode, rnd *rand.Rand) error
}

var galeraHarms = []galeraHarm{
	{"kill -9 of a node", func(_ *harness.Galera, victim, _ *harness.GaleraNode, rnd *rand.Rand) error {
		if err := victim.Kill(); err != nil {
			return err
		}
		time.Sleep(faults.UpTo(rnd, 10*time.Second))
		return victim.Start()
	}},
	{"a pause of a node", func(_ *harness.Galera, victim, _ *harness.GaleraNode, rnd *rand.Rand) error {
		if err := victim.Pause(); err != nil {
			return err
		}
		time.Sleep(faults.UpTo(rnd, 15*time.Second))
		return victim.Continue()
	}},
	{"a node that is cut off", func(_ *harness.Galera, victim, _ *harness.GaleraNode, rnd *rand.Rand) error {
		if err := victim.CutOff(true); err != nil {
			return err
		}
		time.Sleep(faults.UpTo(rnd, 15*time.Second))
		return victim.CutOff(false)
	}},
	{"kill -9 of a node while another is cut off", func(_ *harness.Galera, victim, other *harness.GaleraNode, rnd *rand.Rand) error {
		if err := other.CutOff(true); err != nil {
			return err
		}
		time.Sleep(faults.UpTo(rnd, 10*time.Second))
		if err := victim.Kill(); err != nil {
			return err
		}
		time.Sleep(faults.UpTo(rnd, 3*time.Second))
		if err := other.CutOff(false); err != nil {
			return err
		}
		return victim.Start()
	}},
	{"kill -9 of all nodes", func(g *harness.Galera, _, _ *harness.GaleraNode, _ *rand.Rand) error {
		if err := g.Kill(); err != nil {
			return err
		}
		return g.Start()
	}},
}

// testGalera connects instance i to the node that first returns, with the other nodes as
// spares.
func testGalera(t *testing.T, first func(instance int) int) {
	rnd := testaid.NewRandom(t)
	g := harness.StartGalera(t, 3)
	c := &cluster{t: t}
	load := faults.StartLoad(t, rnd)
	for n := range 3 {
		i := &instance{name: string(rune('a' + n))}
		i.Server = startInstance(t, i.name, g.URL(first(n), schema))
		c.instances = append(c.instances, i)
		load.Add(i.name, i.Endpoint)
	}
	for range faults.Rounds(t) {
		for _, at := range rnd.Perm(len(galeraHarms)) {
			h := galeraHarms[at]
			load.Flows("before " + h.name)
			nodes := rnd.Perm(len(g.Nodes))
			began := time.Now()
			if err := h.do(g, g.Nodes[nodes[0]], g.Nodes[nodes[1]], rnd); err != nil {
				t.Fatalf("%s: %v", h.name, err)
			}
			harmed := time.Since(began)
			for _, i := range c.instances {
				took := faults.Serves(t, i.Server, i.client(t), i.name, h.name)
				t.Logf("%s, %v: %s serves after %v", h.name, harmed.Round(time.Millisecond), i.name, took.Round(time.Millisecond))
			}
		}
	}
	load.End()
	last, err := c.instances[0].client(t).Put(t.Context(), "last", "")
	if err != nil {
		t.Fatal(err)
	}
	var logs [][]faults.Event
	for _, n := range g.Nodes {
		inSync(t, n.MySQL)
		log := readTable(t, n.MySQL, "keelson.keelson_log")
		logs = append(logs, log[:len(log)-len(faults.From(log, last.Header.Revision+1))]) // a lease may have expired since
	}
	if !slices.Equal(logs[0], logs[1]) || !slices.Equal(logs[0], logs[2]) {
		t.Error("the nodes do not have the same log")
	}
	load.Check(logs[0], last.Header.Revision)
}

// inSync waits until a node has everything that the others have committed. After a pause
// or a cut, a statement may time out, and fails at once while the node rejoins the cluster.
func inSync(t *testing.T, node *harness.MySQL) {
	t.Helper()
	var err error
	tick := time.Tick(time.Second) // there is no signal to wait for
	for deadline := time.Now().Add(3 * time.Minute); time.Now().Before(deadline); <-tick {
		if _, err = node.Query("SET SESSION wsrep_sync_wait = 1; SELECT COUNT(*) FROM keelson.keelson_log"); err == nil {
			return
		}
	}
	t.Fatalf("the node does not catch up: %v", err)
}
