package health

import (
	"slices"
	"strings"
	"testing"
)

func TestLateWitnessIsUnknown(t *testing.T) {
	r := Report{Datastore: Cluster}
	for _, w := range []Witness{{Votes: true}, {Votes: true, Error: "no answer", Late: true}} {
		r.Nodes = append(r.Nodes, Node{Role: Follower, State: Up, Serving: true, Complete: true, Witness: &w})
	}
	if r.Judge(); r.Verdict != Unknown || r.Tolerates != nil {
		t.Errorf("%s, with %+v", r.Verdict, r.Problems)
	}
}

func TestJudgeWitness(t *testing.T) {
	well := Witness{Location: "/share", Votes: true}
	up := func(id string, serving bool, w Witness) Node {
		return Node{ID: id, Name: id, Role: Follower, State: Up, Serving: serving, Complete: true, Witness: &w}
	}
	down := Node{ID: "b", Name: "b", Role: Voter, State: Down}
	for name, c := range map[string]struct {
		a, b      Node
		tolerates int
		problems  []string
	}{
		"well":                 {up("a", true, well), up("b", true, well), 1, nil},
		"an old pin":           {up("a", true, Witness{Votes: true, PinnedTo: "a"}), up("b", true, well), 1, nil},
		"alone":                {up("a", true, Witness{Votes: true, Alone: true}), down, 0, []string{"alone", "down"}},
		"the peer is back":     {up("a", true, Witness{Votes: true, Alone: true}), up("b", true, well), 0, []string{"alone"}},
		"no access":            {up("a", true, well), up("b", true, Witness{Votes: true, Error: "denied"}), 0, []string{"witness"}},
		"shared by a node":     {up("a", true, Witness{Votes: true, Local: true}), up("b", true, well), 0, []string{"local-witness"}},
		"not added":            {up("a", true, Witness{Error: "flags differ"}), up("b", true, Witness{}), 0, []string{"no-witness"}},
		"the pinned node died": {up("a", false, Witness{Votes: true, PinnedTo: "b"}), down, 0, []string{"no-majority", "down"}},
		"an election":          {up("a", false, well), down, 0, []string{"no-leader", "down"}},
	} {
		r := Report{Datastore: Cluster, Nodes: []Node{c.a, c.b}}
		r.Judge()
		var codes []string
		for _, p := range r.Problems {
			codes = append(codes, p.Code)
		}
		if !slices.Equal(codes, c.problems) || *r.Tolerates != c.tolerates || len(r.Notes) > 0 {
			t.Errorf("%s: tolerates %d, with %+v and %q", name, *r.Tolerates, r.Problems, r.Notes)
		}
	}
}

// A node that restarts without its peer and its witness cannot resume.
func TestAdviceForLostWitness(t *testing.T) {
	node := func(serving bool) Node {
		return Node{Role: Follower, State: Up, Serving: serving, Complete: true, Witness: &Witness{Votes: true, Error: "missing"}}
	}
	down := Node{Role: Voter, State: Down}
	for want, nodes := range map[string][]Node{
		"with a new --witness":               {node(true), node(true)},
		"do not restart":                     {node(true), down},
		"When the majority is lost for good": {node(false), down},
	} {
		r := Report{Datastore: Cluster, Nodes: nodes}
		r.Judge()
		if p := r.Problems[0]; p.Code != "witness" || !strings.Contains(p.Next, want) {
			t.Errorf("want %q, got %+v", want, p)
		}
	}
}

func TestAloneWithoutWitness(t *testing.T) {
	r := Report{Datastore: Cluster}
	for _, w := range []Witness{{Votes: true, Alone: true, Error: "refused"}, {Votes: true}} {
		r.Nodes = append(r.Nodes, Node{Role: Follower, State: Up, Serving: true, Complete: true, Witness: &w})
	}
	if r.Judge(); r.Problems[0].Code != "alone" || !strings.HasPrefix(r.Problems[0].Next, "Restore its access to the witness") {
		t.Errorf("got %+v", r.Problems)
	}
}

// A node that does not answer may be running alone behind a firewall.
func TestSilentNodeMayServe(t *testing.T) {
	for state, want := range map[string]string{Up: "the data is unavailable", Down: "the data is unavailable on the nodes that answer"} {
		r := Report{Datastore: Cluster, Nodes: []Node{{Role: Follower, State: Up}, {Role: Voter, State: state}}}
		if got := r.tolerance(); got != want {
			t.Errorf("the other node is %s: %q, want %q", state, got, want)
		}
	}
}

// A member keeps running through keelson join, so a witness in its settings file can be waiting for a restart.
func TestAdviceForNodeWithoutWitness(t *testing.T) {
	with := Node{ID: "1", Name: "a", Role: Follower, State: Up, Serving: true, Complete: true, Witness: &Witness{Location: "/share"}}
	for name, c := range map[string]struct {
		other    Node
		restarts bool
	}{
		"it runs without one": {Node{ID: "2", Name: "b", Role: Follower, State: Up, Serving: true, Complete: true}, true},
		"it is down":          {Node{ID: "2", Name: "b", Role: Voter, State: Down}, false},
		"it has not reported": {Node{ID: "2", Name: "b", Role: Follower, State: Up}, false},
	} {
		r := Report{Datastore: Cluster, Nodes: []Node{with, c.other}}
		r.Judge()
		p := r.Problems[slices.IndexFunc(r.Problems, func(p Problem) bool { return p.Code == string(CodeNoWitness) })]
		if restarts := strings.Contains(p.Text, "b runs without --witness") && strings.Contains(p.Next, "restart"); restarts != c.restarts {
			t.Errorf("%s: %+v", name, p)
		}
	}
}
