package health

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/cluster/witness"
)

// The address may be that of a tunnel, so it is no problem.
func TestNoteOnLoopbackWitness(t *testing.T) {
	r := Report{Datastore: Cluster}
	for _, name := range []string{"a", "b"} {
		w := witnessOf(witness.State{Member: witness.Member{ID: 1, Location: "s3://bucket"}, Loopback: name == "b"})
		r.Nodes = append(r.Nodes, Node{Name: name, Role: Follower, State: Up, Serving: true, Complete: true, Witness: w})
	}
	if r.Judge(); r.Verdict != OK || len(r.Notes) != 1 || !strings.HasPrefix(r.Notes[0], "b reaches the witness at one of its own addresses") {
		t.Errorf("%s, with %q", r.Verdict, r.Notes)
	}
}
