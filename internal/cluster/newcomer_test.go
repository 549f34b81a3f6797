package cluster

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// simNewcomer is a newcomer whose survey advances one call at a time.
type simNewcomer struct {
	*newcomer
	survey *survey
	toAsk  []string
}

// TestOneFounder interleaves the calls of newcomers at random. DNS answers are partial, calls get
// lost, and nodes restart under other addresses. There may be more nodes than --cluster-size says,
// but fewer than twice as many.
func TestOneFounder(t *testing.T) {
	t.Parallel()
	const size = 3
	founded := 0
	for seed := range uint64(1000) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		switch founders := simulateFounding(t, rnd, size, size+int(seed%2)*rnd.IntN(size)); founders {
		case 0:
		case 1:
			founded++
		default:
			t.Fatalf("seed %d: %d clusters", seed, founders)
		}
	}
	if founded < 500 {
		t.Errorf("only %d runs have founded a cluster", founded)
	}
}

func simulateFounding(t *testing.T, rnd *rand.Rand, size, count int) (founders int) {
	nodes, started := make([]*simNewcomer, count), 0
	address := func(x *simNewcomer) string { return addresses(x.self.PeerURLs)[0] }
	start := func(i int) {
		started++
		self := profile{Process: fmt.Sprint(started), PeerURLs: []string{fmt.Sprintf("http://n%d-%d:1", rnd.IntN(10), started)}}
		nodes[i] = &simNewcomer{newcomer: &newcomer{self: self}}
	}
	for i := range nodes {
		start(i)
	}
	for range 200 {
		i := rnd.IntN(count)
		switch x := nodes[i]; {
		case x.founding:
		case count == size && rnd.IntN(60) == 0:
			start(i)
		case x.survey == nil:
			x.survey = &survey{asked: map[string]bool{}, failures: map[string]error{}}
			x.toAsk = append(x.knownCallers(), address(x))
			for _, other := range rnd.Perm(count)[:size-rnd.IntN(2)] {
				x.toAsk = append(x.toAsk, address(nodes[other]))
			}
		case len(x.toAsk) > 0:
			slices.Sort(x.toAsk)
			x.toAsk = slices.Compact(x.toAsk)
			target := x.toAsk[rnd.IntN(len(x.toAsk))]
			x.survey.asked[target] = true
			if at := slices.IndexFunc(nodes, func(y *simNewcomer) bool { return address(y) == target }); at < 0 || rnd.IntN(30) == 0 {
				x.survey.failures[target] = fmt.Errorf("%s does not answer", target)
			} else {
				p, _ := nodes[at].describe(t.Context(), x.self)
				x.survey.add(p)
				x.toAsk = append(x.toAsk, p.Callers...)
			}
			x.toAsk = slices.DeleteFunc(x.toAsk, func(a string) bool { return x.survey.asked[a] })
		default:
			slices.SortFunc(x.survey.waiting, func(a, b profile) int { return cmp.Compare(a.String(), b.String()) })
			if x.found(x.survey, size) == nil {
				founders++
			}
			x.survey = nil
		}
	}
	return founders
}

// A node can restart with data after it has answered a survey that is still waiting for others.
func TestRestartDuringSurvey(t *testing.T) {
	node := func(process, host string, hasData bool) *newcomer {
		return &newcomer{self: profile{Process: process, PeerURLs: []string{"http://" + host + ":1"}, HasData: hasData}}
	}
	ask := func(from *newcomer, nodes ...*newcomer) *survey {
		s := &survey{asked: map[string]bool{}}
		for _, to := range nodes {
			p, _ := to.describe(t.Context(), from.self)
			s.asked[addresses(p.PeerURLs)[0]] = true
			s.add(p)
		}
		return s
	}
	a, empty, restored := node("1", "a", false), node("2", "b", false), node("3", "b", true)
	outdated := ask(a, a, empty)
	if err := restored.found(ask(restored, a, restored), 2); err != nil {
		t.Fatal(err)
	}
	if a.found(outdated, 2) == nil {
		t.Error("both nodes have founded a cluster")
	}

	a = node("1", "a", false)
	outdated = ask(a, a, empty)
	_, _ = a.describe(t.Context(), profile{PeerURLs: empty.self.PeerURLs}) // a member has no Process
	if a.found(outdated, 2) == nil {
		t.Error("a node has founded a cluster after a call from a member")
	}
	ask(empty, a)
	if err := a.found(ask(a, a, empty), 2); err != nil {
		t.Errorf("once that node is empty again: %v", err)
	}
}

// found decides and claims, as Node.form does.
func (c *newcomer) found(s *survey, size int) error {
	if _, err := (formation{self: c.self, size: size}).decide(s); err != nil {
		return err
	}
	return c.claim(s)
}
