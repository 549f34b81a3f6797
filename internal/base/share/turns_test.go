package share

import (
	"strings"
	"testing"
)

// TestTurns: a user with many things in the queue holds up others by one of them.
func TestTurns(t *testing.T) {
	var q Turns[string, string]
	push := func(things ...string) {
		for _, v := range things {
			q.Push(v[:1], v)
		}
	}
	pop := func(n int) string {
		var got []string
		for range n {
			v, ok := q.Pop()
			if !ok {
				v = "none"
			}
			got = append(got, v)
		}
		return strings.Join(got, " ")
	}
	push("a1", "a2", "a3", "a4", "b1", "b2", "c1")
	for _, step := range []struct {
		n    int
		want string
	}{{3, "a1 b1 c1"}, {2, "a2 b2"}} {
		if got := pop(step.n); got != step.want {
			t.Errorf("got %s, want %s", got, step.want)
		}
	}
	push("b3", "a5")
	if got, want := pop(5), "a3 b3 a4 a5 none"; got != want || !q.Empty() {
		t.Errorf("got %s, want %s", got, want)
	}
	push("a6")
	if got := pop(2); got != "a6 none" {
		t.Errorf("after it was empty: %s", got)
	}
}
