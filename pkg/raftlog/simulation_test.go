package raftlog

import (
	"container/heap"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/server/v3/storage/wal"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/testaid"
)

// The simulation runs real nodes, with their WAL and their database, on a simulated clock
// and network. One seed decides everything that happens.
//
//	simulation_test.go           the event queue, and the course of a run
//	simulation_host_test.go      a node's loop, disk, crashes and restarts
//	simulation_network_test.go   messages and snapshots
//	simulation_faults_test.go    what goes wrong, and when
//	simulation_clients_test.go   writes, reads and the operator
//	simulation_pipeline_test.go  how a client appends, and scenarios for the pipeline
//	simulation_checks_test.go    the invariants
//	simulation_witness_test.go   a witness, its faults and its invariants
//	simulation_rules_test.go     a scenario for each rule of the witness
//	simulation_liveness_test.go  permanent faults outside a healthy majority
//	simulation_forwarding_test.go  writes that followers forward, applied exactly once
//
// The nodes' goroutines are not started: events do their work, one step at a time. A call
// that blocks, such as Append, gets a goroutine, and the simulation continues only once
// that is blocked again (synctest.Wait). The clock of the synctest bubble stands still,
// so no real timer fires.

const (
	simSeeds = 32 // without KEELSON_SEEDS

	simTick     = 100 * time.Millisecond
	simElection = 5 * simTick
	simFaulty   = 20 * time.Second // how long faults occur
	simRecovery = 60 * time.Second // how long the cluster may take to recover from them
)

// simRegressions are seeds that fail if a safeguard is removed.
var simRegressions = []uint64{
	15,  // the rules in commit.go
	148, // holdVotes
	340, // a node answers a member that it does not know yet
}

// TestSimulation runs KEELSON_SEEDS seeds, from KEELSON_SEED on. Without either variable it
// also runs simRegressions, unless Sparse reduces the seeds. A single seed prints its trace.
func TestSimulation(t *testing.T) {
	first, count := testaid.Seed(t, 1), uint64(simSeeds/Sparse)
	if testaid.Replays() {
		count = 1
	}
	count = envNumber(t, "KEELSON_SEEDS", count)
	var seeds []uint64
	for i := range count {
		seeds = append(seeds, first+i)
	}
	if Sparse == 1 && os.Getenv("KEELSON_SEED")+os.Getenv("KEELSON_SEEDS") == "" {
		seeds = slices.Compact(slices.Sorted(slices.Values(append(seeds, simRegressions...))))
	}
	seen := map[string]int{}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := simulate(t, seed, count == 1)
			if count == 1 {
				t.Log("\n" + strings.Join(w.trace, "\n"))
			}
			for what, n := range w.seen {
				seen[what] += n
			}
		})
	}
	t.Log(seen)
	if count < simSeeds || testaid.Explores() { // only the fixed seeds are known to reach every milestone
		return
	}
	for _, what := range simMilestones {
		if seen[what] == 0 {
			t.Errorf("no run reached %q", what)
		}
	}
}

// simMilestones are situations that the runs must reach, or they prove nothing about them.
var simMilestones = []string{
	"write acknowledged", "write refused", "write with unknown outcome", "read answered", "leadership moved",
	"power cut", "unsynced writes lost", "torn write", "mark", "snapshot installed",
	"learner added", "learner promoted", "voter added", "member removed", "two voters to one",
	"dropped at depth 1", "dropped at depth 2", "dropped at depth 4", "dropped at depth 8", "dropped at depth 16", "pipeline partly kept",
}

func TestSimulationIsDeterministic(t *testing.T) {
	for seed := uint64(1); seed <= uint64(max(1, 3/Sparse)); seed++ {
		first, second := simulate(t, seed, true).trace, simulate(t, seed, true).trace
		for i := range min(len(first), len(second)) {
			if first[i] != second[i] {
				t.Fatalf("seed %d, line %d of the trace:\n%s\n%s", seed, i+1, first[i], second[i])
			}
		}
		if len(first) != len(second) || len(first) == 0 {
			t.Fatalf("seed %d: the traces have %d and %d lines", seed, len(first), len(second))
		}
	}
}

func envNumber(t *testing.T, name string, otherwise uint64) uint64 {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return otherwise
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("%s=%q: want a number", name, text)
	}
	return n
}

// world is one run.
type world struct {
	dir    string
	rnd    *rand.Rand
	now    time.Duration
	queue  events
	serial uint64 // of the newest event

	plan   plan
	depth  int     // of the clients' pipelines; 0 if they call Append
	healed bool    // no more faults
	hosts  []*host // by id, from 1
	links  map[[2]uint64]*link
	oracle oracle
	share  share // of the witness

	ordered bool // messages keep their order as with TCP, and ailments apply to them

	withoutProbes, withoutMerging bool // rules that the nodes break

	actions *jobs.Actions // of all nodes

	tracing bool
	trace   []string
	seen    map[string]int // milestones
}

// simulate runs one seed, and reports a violated invariant to t.
func simulate(t *testing.T, seed uint64, tracing bool) *world {
	t.Helper()
	w, failure := runWorld(t, seed, tracing, (*world).run)
	if failure != nil {
		t.Errorf("at %v: %v\nreplay: KEELSON_SEED=%d go test ./pkg/raftlog -run 'TestSimulation$' -v", w.now, failure, seed)
	}
	return w
}

// runWorld runs a new world, and returns the violation or the panic that has ended it.
func runWorld(t *testing.T, seed uint64, tracing bool, run func(*world)) (_ *world, failure any) {
	t.Helper()
	cryptotest.SetGlobalRandom(t, seed) // raft draws its election timeouts from crypto/rand
	defer func(bytes int64) { wal.SegmentSizeBytes = bytes }(wal.SegmentSizeBytes)
	wal.SegmentSizeBytes = 8 << 10
	w := &world{
		dir: memoryDir(t), rnd: rand.New(rand.NewPCG(seed, 0)), tracing: tracing, depth: simDepths[seed%uint64(len(simDepths))],
		links: map[[2]uint64]*link{}, oracle: newOracle(), seen: map[string]int{},
	}
	synctest.Test(t, func(*testing.T) {
		defer w.close()
		defer func() {
			failure = recover()
			if _, known := failure.(violation); failure != nil && !known {
				failure = fmt.Sprintf("panic: %v\n%s", failure, debug.Stack())
			}
		}()
		run(w)
	})
	return w, failure
}

// memoryDir returns a temporary directory, in memory if possible: the simulation decides
// what is durable, so real syncs only cost time.
func memoryDir(t *testing.T) string {
	t.Helper()
	if free, err := durable.Free("/dev/shm"); err != nil || free < 2*segmentBytes {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp("/dev/shm", "keelson-simulation-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func (w *world) run() {
	w.plan = w.drawPlan()
	w.found()
	w.startFaults()
	w.runUntil(simFaulty, func() bool { return false })
	w.recover()
}

// found starts the cluster and its clients.
func (w *world) found() {
	w.logf("%+v", w.plan)
	for range w.plan.size {
		w.oracle.members.Members = append(w.oracle.members.Members, w.newHost().member())
	}
	for _, h := range w.hosts {
		h.founders = w.oracle.members.Members
		h.start()
	}
	w.startClients()
}

// recover ends the faults, and checks that the cluster continues with all its data.
func (w *world) recover() {
	w.heal()
	acknowledged := len(w.oracle.acknowledged)
	if !w.runUntil(w.now+simRecovery, func() bool { return w.recovered(acknowledged) }) {
		w.failf("no progress after the faults have ended:%s", w.describe())
	}
	w.checkData()
}

// runUntil runs events until done, and reports whether that was before the deadline.
func (w *world) runUntil(deadline time.Duration, done func() bool) bool {
	for !done() {
		if w.queue[0].at > deadline {
			return false
		}
		e, _ := heap.Pop(&w.queue).(event)
		w.now = e.at
		e.do()
	}
	return true
}

func (w *world) close() {
	for _, h := range w.hosts {
		if h.log != nil {
			_ = h.shutDown() // the run is over
		}
	}
}

// after schedules an event.
func (w *world) after(d time.Duration, do func()) {
	w.serial++
	heap.Push(&w.queue, event{at: w.now + d, serial: w.serial, do: do})
}

// every repeats an event, with random pauses of up to twice mean.
func (w *world) every(mean time.Duration, do func()) {
	w.after(w.upTo(2*mean), func() {
		do()
		w.every(mean, do)
	})
}

func (w *world) upTo(d time.Duration) time.Duration { return time.Duration(w.rnd.Int64N(int64(d) + 1)) }

// scattered returns a duration of up to d. Each of three orders of magnitude is as likely.
func (w *world) scattered(d time.Duration) time.Duration { return w.upTo(pick(w, d/100, d/10, d)) }

func (w *world) chance(p float64) bool { return w.rnd.Float64() < p }

func pick[T any](w *world, from ...T) T { return from[w.rnd.IntN(len(from))] }

// running returns the hosts that are up.
func (w *world) running() []*host {
	return slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return h.log == nil })
}

func (w *world) logf(format string, args ...any) {
	if w.tracing {
		w.trace = append(w.trace, fmt.Sprintf("%10.6f ", w.now.Seconds())+fmt.Sprintf(format, args...))
	}
}

type event struct {
	at     time.Duration
	serial uint64
	do     func()
}

// events is a heap, with the next event first.
type events []event

func (q events) Len() int      { return len(q) }
func (q events) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q events) Less(i, j int) bool {
	return q[i].at < q[j].at || q[i].at == q[j].at && q[i].serial < q[j].serial
}

func (q *events) Push(e any) { *q = append(*q, e.(event)) }

func (q *events) Pop() any {
	last := (*q)[len(*q)-1]
	*q = (*q)[:len(*q)-1]
	return last
}
