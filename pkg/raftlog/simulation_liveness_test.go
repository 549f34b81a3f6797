package raftlog

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// The promise of docs/guarantees.md, with the default timeouts.
const (
	maxPause      = 3 * time.Second
	latencyMargin = 10 * time.Millisecond // beyond twice the normal median
)

// TestLivenessSimulation keeps one majority healthy, and makes the faults of the other nodes
// permanent. The majority must keep serving, with few elections.
func TestLivenessSimulation(t *testing.T) { simulateSeeds(t, 24, (*world).runSick) }

// TestSlowClusterSimulation gives all nodes the same fault. The leader must stay, and serve.
func TestSlowClusterSimulation(t *testing.T) { simulateSeeds(t, 8, (*world).runAllSlow) }

// TestLivenessNeedsItsRules shows that the simulation can fail.
func TestLivenessNeedsItsRules(t *testing.T) {
	for rule, run := range map[string]func(*world){
		"probes": func(w *world) {
			w.withoutProbes = true
			w.foundHealthy(3)
			leader := w.anyHost(true)
			leader.ailment = ailment{dropsSent: true}
			w.expectService(w.hostsExcept(leader), 10*time.Second)
		},
		"merged writes": func(w *world) {
			w.withoutMerging = true
			w.restartBesideSlowFollower()
		},
	} {
		if _, failure := runWorld(t, 1, false, run); !strings.Contains(fmt.Sprint(failure), "served no write") {
			t.Errorf("without %s: %v", rule, failure)
		}
	}
}

func TestSlowFollowerKeepsUp(t *testing.T) { simulateSeeds(t, 2, (*world).restartBesideSlowFollower) }

func (w *world) restartBesideSlowFollower() {
	w.foundHealthy(3)
	followers := w.hostsExcept(w.anyHost(true))
	slow, other := followers[0], followers[1]
	slow.ailment.sync = 300 * time.Millisecond
	if median := w.expectService([]*host{slow}, 10*time.Second); median > 2*slow.ailment.sync && !w.withoutMerging {
		w.failf("the slow follower is %v behind", median)
	}
	other.crash(false)
	w.expectService(w.hostsExcept(other), 5*time.Second)
}

// A follower that returns over a thin link gets its missing entries once, not with each heartbeat.
func TestThinFollowerCatchesUp(t *testing.T) {
	simulateSeeds(t, 1, func(w *world) {
		w.foundHealthy(3)
		thin := w.hostsExcept(w.anyHost(true))[0]
		thin.crash(false)
		w.expectService(w.hostsExcept(thin), 5*time.Second)
		thin.ailment.bytesPerSecond = 32_000
		thin.start()
		w.wait(10 * time.Second)
		w.expectService([]*host{thin}, 5*time.Second)
	})
}

// ailment is a permanent fault of a host.
type ailment struct {
	sync                     time.Duration // is added to each sync
	delay                    time.Duration // is added to each message
	bytesPerSecond           int           // of its link, in each direction; 0 is unlimited
	loss                     float64       // of packets, which TCP sends again
	dropsSent, dropsReceived bool          // messages beyond simMTU
}

// sicken gives h a permanent fault. With a witness, a fault of the only link belongs to both nodes.
func (w *world) sicken(h *host) {
	const ms = time.Millisecond
	if w.plan.size == 2 {
		h.ailment = ailment{sync: pick(w, 1500*ms, 4000*ms, forever)}
		return
	}
	kind := pick(w, "disk", "disk", "delay", "thin", "lossy", "mtu", "mtu", "processor", "apply", "cut", "dead")
	switch kind {
	case "disk":
		h.ailment.sync = pick(w, 200*ms, 500*ms, 3000*ms, forever)
	case "delay":
		h.ailment.delay = pick(w, 100*ms, 400*ms, 2000*ms)
	case "thin":
		h.ailment.bytesPerSecond = pick(w, 4_000, 16_000)
	case "lossy":
		h.ailment.loss = pick(w, 0.15, 0.3)
	case "mtu":
		h.ailment = pick(w, ailment{dropsSent: true}, ailment{dropsReceived: true}, ailment{dropsSent: true, dropsReceived: true})
	case "processor":
		w.starve(h, pick(w, 500*ms, 1000*ms, 3000*ms))
	case "apply":
		h.apply.stalled = forever
	case "cut":
		other := pick(w, w.hostsExcept(h)...)
		pick(w, w.link(h.id, other.id), w.link(other.id, h.id)).cut = forever
	case "dead":
		h.crash(true)
	}
	w.logf("%d falls sick: %s %+v", h.id, kind, h.ailment)
	w.seen[kind]++
}

// starve lets h run for a twentieth of each period.
func (w *world) starve(h *host, period time.Duration) {
	until := w.now + period*19/20
	h.loop.stalled, h.disk.stalled, h.apply.stalled = until, until, until
	w.after(period, func() { w.starve(h, period) })
}

// foundHealthy starts a cluster whose only writes are those of serve. Two nodes get a witness.
func (w *world) foundHealthy(size int) {
	const ms = time.Millisecond
	w.plan = plan{
		size: size, election: clusterspec.DefaultElectionTimeout, markEvery: 1000, latency: pick(w, ms, 10*ms), syncTime: pick(w, ms, 10*ms),
		writes: forever, changes: forever, transfers: forever,
	}
	w.healed, w.ordered = true, true
	if size == 2 {
		w.share = share{latency: 20 * ms}
		w.foundWithWitness()
		w.await("a witness", func() bool { return w.oracle.members.Witness != nil })
	} else {
		w.found()
	}
	w.await("a leader", func() bool { return w.anyHost(true) != nil })
}

// shake runs the passing faults of TestSimulation, so that the permanent ones meet nodes with a past.
func (w *world) shake() {
	w.healed, w.plan.faults, w.plan.checkpoints = false, 500*time.Millisecond, 5*time.Second
	w.startFaults()
	w.serve(w.hosts, 3*time.Second)
	w.heal()
	w.serve(w.hosts, 10*time.Second)
}

func (w *world) runSick() {
	w.foundHealthy(pick(w, 2, 3, 3, 3, 5, 5))
	shaken := w.chance(0.3)
	if shaken {
		w.shake()
	}
	healthy := w.hosts
	normal := w.expectService(healthy, 3*time.Second)
	for range w.plan.size / 2 {
		sick, leader, elections := pick(w, healthy...), w.newestLeader(), len(w.oracle.leaders)
		if w.chance(0.8) && slices.Contains(healthy, leader) {
			sick = leader
		}
		healthy = slices.DeleteFunc(slices.Clone(healthy), func(h *host) bool { return h == sick })
		w.sicken(sick)
		w.expectService(healthy, 10*time.Second)
		// Nodes on probation only replace a leader that takes over half a second.
		if median := w.expectService(healthy, 6*time.Second); median > 2*normal+latencyMargin && !shaken {
			w.failf("the median latency is %v, and was %v:%s", median, normal, w.describe())
		}
		if elections = len(w.oracle.leaders) - elections; elections > 2 {
			w.failf("one fault has caused %d elections", elections)
		}
		w.seen[fmt.Sprint(elections, " elections")]++
	}
	w.checkData()
}

func (w *world) runAllSlow() {
	const ms = time.Millisecond
	w.foundHealthy(pick(w, 3, 3, 5))
	w.expectService(w.hosts, time.Second)
	elections := len(w.oracle.leaders)
	all := pick(w, ailment{sync: 100 * ms}, ailment{sync: 1000 * ms}, ailment{sync: 3000 * ms}, ailment{delay: 100 * ms},
		ailment{bytesPerSecond: 32_000}, ailment{bytesPerSecond: 128_000}, ailment{loss: 0.01})
	for _, h := range w.hosts {
		h.ailment = all
		h.ailment.sync += w.upTo(all.sync / 5)
	}
	if pause, _ := w.serve(w.hosts, 30*time.Second); pause > maxPause+2*all.sync || len(w.oracle.leaders) != elections {
		w.failf("with %+v: a pause of %v, and %d elections", all, pause, len(w.oracle.leaders)-elections)
	}
}

func (w *world) hostsExcept(h *host) []*host {
	return slices.DeleteFunc(slices.Clone(w.hosts), func(other *host) bool { return other == h })
}

func (w *world) newestLeader() (leader *host) {
	var term uint64
	for _, h := range w.running() {
		if s := h.log.Status(); s.Leads && s.Term > term {
			leader, term = h, s.Term
		}
	}
	return leader
}

// expectService is serve, and fails if a host pauses for longer than promised.
func (w *world) expectService(hosts []*host, d time.Duration) (median time.Duration) {
	pause, median := w.serve(hosts, d)
	if pause > maxPause {
		w.failf("a node has served no write for %v:%s", pause, w.describe())
	}
	return median
}

// request is a client's write that has reached the leader.
type request struct {
	through  *host
	began    time.Duration
	position eventlog.Position // that through must apply
}

// serve writes through each of the hosts for a while. It returns the longest time in which one
// of them has finished no write, and the median latency.
func (w *world) serve(hosts []*host, d time.Duration) (pause, median time.Duration) {
	var open []request
	latencies, served := []time.Duration{forever}, map[*host]time.Duration{}
	for _, h := range hosts {
		served[h] = w.now
		for at := w.upTo(simTick); at < d; at += simTick + w.upTo(simTick) {
			w.after(at, func() { w.forward(h, func(r request) { open = append(open, r) }) })
		}
	}
	w.runUntil(w.now+d, func() bool {
		open = slices.DeleteFunc(open, func(r request) bool {
			done := r.through.log != nil && r.through.log.behind.Head() >= r.position
			if done {
				latencies = append(latencies, w.now-r.began)
				served[r.through] = w.now
			}
			return done
		})
		for _, h := range hosts {
			pause = max(pause, w.now-served[h])
		}
		return false
	})
	slices.Sort(latencies)
	return pause, latencies[len(latencies)/2]
}

// forward sends a write from h to its leader. If the leader cannot send another batch, the write joins the newest one.
func (w *world) forward(h *host, accepted func(request)) {
	if h.log == nil || h.log.Status().Leader == 0 {
		return
	}
	leader, began, size := w.hosts[h.log.Status().Leader-1], w.now, pick(w, 400, 400, 400, 2000)
	arrive := func() {
		if leader.state == raft.StateLeader {
			position := leader.tip().Position
			if leader.mayAppend() || leader.client.sending {
				position++
			}
			accepted(request{h, began, position})
			w.writeValue(leader, make([]byte, size), 5*time.Second)
		}
	}
	if leader == h {
		h.do(arrive)
		return
	}
	w.carry(h, leader, &w.link(h.id, leader.id).entries, size, arrive, func() {})
}

// simulateSeeds runs KEELSON_SEEDS seeds, or count, from KEELSON_SEED on. A single seed prints its
// trace. It returns the milestones, or nil unless it has run the fixed seeds, which are known to reach them.
func simulateSeeds(t *testing.T, count int, run func(*world)) map[string]int {
	t.Helper()
	name, seen := t.Name(), map[string]int{}
	first, seeds := testaid.Seed(t, 1), uint64(max(1, count/Sparse))
	replay := testaid.Replays() && os.Getenv("KEELSON_SEEDS") == ""
	if replay {
		seeds = 1
	}
	seeds = envNumber(t, "KEELSON_SEEDS", seeds)
	for seed := first; seed < first+seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w, failure := runWorld(t, seed, replay, run)
			if replay {
				t.Log("\n" + strings.Join(w.trace, "\n"))
			}
			if failure != nil {
				t.Errorf("at %v: %v\nreplay: KEELSON_SEED=%d go test ./pkg/raftlog -run %s -v", w.now, failure, seed, name)
			}
			for what, n := range w.seen {
				seen[what] += n
			}
		})
	}
	t.Log(seen)
	if seeds < uint64(count) || testaid.Explores() {
		return nil
	}
	return seen
}
