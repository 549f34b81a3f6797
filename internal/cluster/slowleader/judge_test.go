package slowleader

import (
	"slices"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/base/latency"
)

const ms = time.Millisecond

// fact changes a healthy cluster of three, in which node 1 leads and node 2 judges.
type fact func(*View)

func cluster(facts ...fact) View {
	v := View{Election: time.Second, Self: 2, Leader: 1, Voters: []uint64{1, 2, 3}, Synced: 9, Reports: map[uint64]Report{}}
	for id := range uint64(5) {
		v.Reports[id+1] = Report{Term: 2, Committed: 9, Disk: steady(ms), Links: map[uint64]latency.Reading{}}
	}
	for _, f := range facts {
		f(&v)
	}
	return v
}

func steady(d time.Duration) latency.Reading { return latency.Reading{Typical: d, Peak: d} }

func report(id uint64, change func(*Report)) fact {
	return func(v *View) {
		r := v.Reports[id]
		change(&r)
		v.Reports[id] = r
	}
}

func disk(id uint64, d time.Duration) fact { return report(id, func(r *Report) { r.Disk = steady(d) }) }
func hung(id uint64, d time.Duration) fact { return report(id, func(r *Report) { r.Disk.Age = d }) }
func writes(d time.Duration) fact          { return report(1, func(r *Report) { r.Write = steady(d) }) }
func probation(id uint64) fact             { return report(id, func(r *Report) { r.Probation = true }) }
func older(id uint64) fact                 { return func(v *View) { delete(v.Reports, id) } }
func pinned(v *View)                       { report(1, func(r *Report) { r.Pinned = true })(v) }
func five(v *View)                         { v.Voters = []uint64{1, 2, 3, 4, 5} }
func two(v *View)                          { v.Voters = []uint64{1, 2} }
func witness(v *View)                      { v.Voters, v.Witness = []uint64{1, 2}, 99 }
func leaderless(v *View)                   { v.Leader = 0 }
func leading(v *View)                      { v.Self = 1 }
func overtaken(v *View)                    { v.Overtaken = true }

func link(from, to uint64, d time.Duration) fact {
	return report(from, func(r *Report) { r.Links[to] = steady(d) })
}

func recovered(id uint64, ago time.Duration) fact {
	return func(v *View) { v.Recovered = map[uint64]time.Duration{id: ago} }
}

func TestJudge(t *testing.T) {
	for _, c := range []struct {
		name  string
		want  Cause
		facts []fact
	}{
		{"all is well", "", nil},
		{"the leader's disk is slow", SlowDisk, []fact{disk(1, 50*ms)}},
		{"its disk hangs", SlowDisk, []fact{hung(1, 500*ms), writes(600 * ms)}},
		{"its disk is a few milliseconds slower", "", []fact{disk(1, 10*ms)}},
		{"one of its syncs was slow", "", []fact{report(1, func(r *Report) { r.Disk.Peak = 900 * ms })}},
		{"all disks are slow", "", []fact{disk(1, 900*ms), disk(2, 500*ms), disk(3, 500*ms)}},
		{"this node is slow as well", "", []fact{disk(1, 900*ms), disk(2, 500*ms)}},
		{"the third node is slow as well", "", []fact{disk(1, 900*ms), disk(3, 500*ms)}},
		{"the third node is down", "", []fact{disk(1, 900*ms), link(2, 3, time.Minute)}},
		{"its writes are slow for another reason", SlowLinks, []fact{writes(100 * ms)}},
		{"they were in an earlier term", "", []fact{writes(100 * ms), report(1, func(r *Report) { r.Term = 1 })}},
		{"requests reach it late", SlowLinks, []fact{link(2, 1, 200*ms), link(3, 1, 200*ms)}},
		{"all links are slow", "", []fact{link(2, 1, 200*ms), link(3, 1, 200*ms), link(3, 2, 150*ms)}},
		{"it misses the third node", MissesNodes, []fact{link(1, 3, 600*ms)}},
		{"this node's requests are stuck", MissesNodes, []fact{link(2, 1, 600*ms)}},
		{"the third node recovers", "", []fact{link(1, 3, 9000*ms), recovered(3, 3000*ms)}},
		{"this node recovers", "", []fact{link(1, 2, 9000*ms), recovered(3, 3000*ms)}},
		{"it had recovered before the leader missed it", MissesNodes, []fact{link(1, 3, 600*ms), recovered(3, 3000*ms)}},
		{"one link is only late", "", []fact{link(1, 3, 400*ms)}},
		{"the third node has a thin link", "", []fact{link(1, 3, 5000*ms), link(2, 3, 150*ms)}},
		{"this node has a thin link", "", []fact{link(1, 2, 5000*ms), link(2, 3, 150*ms)}},
		{"the third node receives a snapshot", "", []fact{link(1, 3, 5000*ms), hung(3, Never)}},
		{"this node lacks a committed entry", "", []fact{disk(1, 900*ms), report(3, func(r *Report) { r.Committed = 10 })}},
		{"this node is a learner", "", []fact{disk(1, 900*ms), func(v *View) { v.Self = 4 }}},
		{"this node leads", "", []fact{disk(1, 900*ms), leading}},
		{"this node is on probation", "", []fact{disk(1, 450*ms), probation(2)}},
		{"on probation, and the leader hangs", SlowDisk, []fact{hung(1, 600*ms), probation(2)}},
		{"the third node is older", SlowDisk, []fact{disk(1, 900*ms), older(3)}},
		{"the leader is older", "", []fact{older(1)}},
		{"five: another follower is sick as well", SlowDisk, []fact{five, disk(1, 900*ms), disk(5, 900*ms)}},
		{"five: two others are", "", []fact{five, disk(1, 900*ms), disk(4, 900*ms), disk(5, 900*ms)}},
		{"five: there is a better follower", "", []fact{five, disk(1, 900*ms), disk(2, 200*ms)}},
		{"five: the leader misses one node", MissesNodes, []fact{five, link(1, 3, 600*ms)}},
		{"five: this node misses another", "", []fact{five, link(1, 3, 600*ms), link(2, 4, 600*ms)}},
		{"five: the missed node is sick", "", []fact{five, link(1, 3, 600*ms), disk(3, 200*ms)}},
		{"two nodes need each other", "", []fact{two, hung(1, time.Minute)}},
		{"witness: the leader hangs", SlowDisk, []fact{witness, hung(1, 800*ms)}},
		{"witness: this node would wait for it anyway", "", []fact{witness, disk(1, 600*ms)}},
		{"witness: it runs alone", "", []fact{witness, hung(1, 800*ms), pinned}},
		{"witness: the link is slow", "", []fact{witness, link(2, 1, 900*ms)}},
		{"witness: its report is out of date", "", []fact{witness, hung(1, 800*ms), link(2, 1, 1000*ms)}},
	} {
		if got := cluster(c.facts...).Judge(); got.Cause != c.want {
			t.Errorf("%s: %+v, want %q", c.name, got, c.want)
		}
	}
}

func TestOtherDecisions(t *testing.T) {
	suits := func(v View) bool { return slices.Contains(v.Successors(), 2) }
	alone := []fact{leading, older(2), older(3)}
	for _, c := range []struct {
		name   string
		decide func(View) bool
		want   bool
		facts  []fact
	}{
		{"equals campaign", View.Outclassed, false, []fact{leaderless}},
		{"a slow node does not", View.Outclassed, true, []fact{leaderless, disk(2, 200*ms)}},
		{"nor one on probation", View.Outclassed, true, []fact{leaderless, probation(2)}},
		{"unless the majority needs it", View.Outclassed, false, []fact{leaderless, probation(2), link(3, 1, time.Second)}},
		{"or nobody has reported", View.Outclassed, false, []fact{leaderless, probation(2), older(1), older(3)}},
		{"or its peer may be dead", View.Outclassed, false, []fact{leaderless, probation(2), witness}},
		{"a healthy successor", suits, true, []fact{disk(3, 200*ms)}},
		{"a slow successor", suits, false, []fact{disk(2, 60*ms)}},
		{"a hung leader of older nodes resigns", View.Resigns, true, slices.Concat(alone, []fact{hung(1, 5000*ms), overtaken})},
		{"also for its database", View.Resigns, true, slices.Concat(alone, []fact{hung(1, Never)})},
		{"not at once", View.Resigns, false, slices.Concat(alone, []fact{hung(1, 4000*ms), overtaken})},
		{"not if all hang", View.Resigns, false, slices.Concat(alone, []fact{hung(1, 5000*ms)})},
		{"not while it runs alone", View.Resigns, false, slices.Concat(alone, []fact{hung(1, Never), pinned})},
		{"not if a follower judges", View.Resigns, false, []fact{leading, older(3), hung(1, Never)}},
		{"a follower does not resign", View.Resigns, false, []fact{older(1), older(3), hung(2, Never)}},
	} {
		if c.decide(cluster(c.facts...)) != c.want {
			t.Errorf("%s: want %v", c.name, c.want)
		}
	}
}

func TestFlowing(t *testing.T) {
	pending := func(d time.Duration) fact { return report(1, func(r *Report) { r.Write.Age = d }) }
	unanswered := report(2, func(r *Report) { r.Links[1] = latency.Reading{Age: time.Second} })
	for name, c := range map[string]struct {
		view View
		want bool
	}{
		"this node's disk hangs":         {cluster(hung(2, time.Minute), pending(10*ms)), true},
		"the leader waits for the disks": {cluster(pending(time.Second)), false},
		"the leader's report is old":     {cluster(unanswered), false},
		"the leader sends no reports":    {cluster(older(1)), false},
		"there is no leader":             {cluster(leaderless), false},
		"this node leads":                {cluster(leading), false},
	} {
		if got := c.view.Flowing(); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
