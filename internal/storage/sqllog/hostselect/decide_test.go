package hostselect

import "testing"

// TestRelations decides between two writable hosts without any I/O. a comes first in the URL.
func TestRelations(t *testing.T) {
	server := client{role: running, current: "b", epoch: 1}
	for _, tt := range []struct {
		client
		aToB, bToA relation
		aSeen      relation // b ends with what the client has seen
		want       string   // empty for a refusal
	}{
		{client{role: starting}, same, same, behind, "a"},
		{client{role: starting}, behind, ahead, behind, "b"},
		{client{role: starting}, unknown, behind, behind, "a"},
		{client{role: starting}, diverged, behind, behind, ""},
		{client{role: starting, current: "b"}, diverged, behind, behind, "b"},
		{client{role: reader}, diverged, diverged, behind, ""},
		{server, same, same, same, "b"},
		{server, ahead, behind, ahead, "a"},
		{server, diverged, behind, diverged, "b"},
		{server, unknown, behind, unknown, ""},
	} {
		a := &host{Probe: new(Probe), name: "a", state: writable, seen: tt.aSeen}
		b := &host{Probe: new(Probe), name: "b", state: writable, seen: same}
		f := facts{answers: map[question]answer{
			{host: a, other: b}: {log: tt.aToB, contains: tt.aToB.includes()},
			{host: b, other: a}: {log: tt.bToA, contains: tt.bToA.includes()},
		}}
		var got string
		if d := decide(tt.client, []*host{a, b}, &f); d.refusal == nil {
			got = d.best.name
		}
		if got != tt.want || len(f.missing) > 0 {
			t.Errorf("%+v: got %q, with %d facts missing", tt, got, len(f.missing))
		}
	}
}
