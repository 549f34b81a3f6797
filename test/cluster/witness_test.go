package cluster

import (
	"context"
	"math/rand/v2"
	"net/http"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// pair is a cluster of two nodes with a witness.
type pair struct {
	*cluster
	records string           // the witness's directory, or a copy of its bucket
	routes  map[*node]*route // to the bucket
}

// startPair starts two nodes with a witness in the bucket "witness" of storage, or in a directory
// if that is nil.
func startPair(t *testing.T, storage http.Handler, programs ...string) *pair {
	t.Helper()
	p := &pair{records: harness.TempDir(t), routes: map[*node]*route{}}
	p.cluster = startClusterWith(t, 2, func(i int, x *node) {
		if programs != nil {
			x.Program = programs[i]
		}
		location := p.records
		if storage != nil {
			p.routes[x] = &route{storage: storage, copies: p.records}
			x.Program, location = p.routes[x].start(t, x.Program), "s3://witness/site"
		}
		x.Program = wrap(t, "KEELSON_WITNESS="+location, x.Program)
	})
	p.awaitFailover()
	return p
}

func (p *pair) awaitFailover() {
	p.t.Helper()
	harness.AwaitFailover(p.t, p.nodes[0].Server, p.nodes[1].Server)
}

func (p *pair) healAll(rnd *rand.Rand) {
	p.heal(rnd.IntN(2) == 0)
	for _, r := range p.routes {
		r.resume()
	}
}

func (x *node) serves(ctx context.Context) bool {
	try, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_, err := x.client.Put(try, "serves", "")
	if err == nil {
		_, err = x.client.Get(try, "serves")
	}
	return err == nil
}

// loss takes a node out of the cluster, and returns what brings it back.
type loss struct {
	name  string
	begin func(p *pair, victim, survivor *node) (end func())
}

func kill(_ *pair, victim, _ *node) func() {
	victim.Kill()
	return victim.Restart
}

var losses = []loss{
	{"kill -9", kill},
	{"SIGTERM", func(p *pair, victim, _ *node) func() {
		if err := victim.Stop(); err != nil {
			p.t.Error(err)
		}
		return victim.Restart
	}},
	{"SIGSTOP", func(p *pair, victim, _ *node) func() {
		faults.Signal(p.t, victim.Server, syscall.SIGSTOP)
		return func() { faults.Signal(p.t, victim.Server, syscall.SIGCONT) }
	}},
	{"isolation", func(p *pair, victim, survivor *node) func() {
		p.routes[victim].hold()
		p.block(map[link]bool{{victim, survivor}: true, {survivor, victim}: true})
		return func() {}
	}},
	{"kill -9 with a slow witness", func(p *pair, victim, survivor *node) func() {
		p.routes[survivor].slow(election / 4)
		return kill(p, victim, survivor)
	}},
}

// lose checks that the other node continues without the leader, or without the follower. On a busy
// machine the victim may have begun to run alone just before. Then the attempt does not count.
func (p *pair) lose(l loss, ofLeader bool, rnd *rand.Rand) {
	t := p.t
	t.Helper()
	for range 10 {
		victim := p.leader()
		if !ofLeader {
			victim = p.others(victim)[0]
		}
		survivor, id := p.others(victim)[0], victim.MemberID()
		pins := harness.Pins(p.records, id)
		p.awaitFailover()
		end, began, served := l.begin(p, victim, survivor), time.Now(), false
		harness.Eventually(t, survivor.name+" serves after "+l.name, func() bool {
			served = survivor.serves(t.Context())
			return served || harness.Pins(p.records, id) > pins && time.Since(began) > 10*election
		})
		t.Logf("%s of %s (leader: %v): %s serves: %v, after %v", l.name, victim.name, ofLeader, survivor.name, served, time.Since(began).Round(time.Millisecond))
		time.Sleep(faults.UpTo(rnd, election))
		p.healAll(rnd)
		end()
		if p.serve(l.name, p.nodes...); served {
			return
		}
	}
	t.Fatalf("%s: there was never a failover", l.name)
}

// disturb cuts those of the four links between the three parties whose bits are set in shape.
func (p *pair) disturb(shape int) (broken bool) {
	a := p.leader()
	b := p.others(a)[0]
	if shape&1 != 0 {
		p.routes[a].hold()
	}
	if shape&2 != 0 {
		p.routes[b].hold()
	}
	p.block(map[link]bool{{a, b}: shape&4 != 0, {b, a}: shape&8 != 0})
	return shape&3 != 0 && shape&12 != 0
}

// partition tries so many of the 16 shapes of partition. The cluster must serve unless the nodes have lost
// each other and one of them has also lost the witness. Its answers must always be true.
func (p *pair) partition(load *faults.Load, rnd *rand.Rand, shapes int) {
	t := p.t
	for _, shape := range rnd.Perm(16)[:shapes] {
		load.Flows("before a partition")
		broken := p.disturb(shape)
		if time.Sleep(faults.UpTo(rnd, 4*election)); !broken {
			harness.Eventually(t, "a node serves during the partition", func() bool {
				return slices.ContainsFunc(p.nodes, func(x *node) bool { return x.serves(t.Context()) })
			})
		}
		p.healAll(rnd)
		p.serve("a partition", p.nodes...)
		if rnd.IntN(2) == 0 { // else the next one finds the witness pinned
			p.awaitFailover()
		}
	}
}

// testWitness lets clients race through both nodes during faults, and checks that the history is
// linearizable and that both nodes end with the same data.
func testWitness(t *testing.T, storage http.Handler, losses []loss, shapes int) {
	t.Parallel() // mostly waiting
	rnd := testaid.NewRandom(t)
	p := startPair(t, storage)
	load := p.startLoad(faults.StartLoad(t, rnd), p.nodes...)
	for range faults.Rounds(t) {
		for _, at := range rnd.Perm(2 * len(losses)) {
			load.Flows("before " + losses[at/2].name)
			p.lose(losses[at/2], at%2 == 0, rnd)
		}
		p.partition(load, rnd, shapes)
		p.killTogether(load, p.nodes...)
	}
	p.finish(load, p.nodes...)
}

// TestWitnessFaults is the short form of TestWitnessOnMinIO.
func TestWitnessFaults(t *testing.T) {
	t.Parallel()
	t.Run("directory", func(t *testing.T) { testWitness(t, nil, losses[:3], 0) })
	t.Run("bucket", func(t *testing.T) { testWitness(t, new(mockS3), losses[3:], 5) })
}
