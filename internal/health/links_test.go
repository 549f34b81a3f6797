package health

import (
	"slices"
	"testing"
)

func TestBrokenLinkBetweenFollowers(t *testing.T) {
	for name, c := range map[string]struct {
		change    func(b, c *Node)
		links     int
		tolerates int
	}{
		"none":         {func(_, _ *Node) {}, 0, 1},
		"one way":      {func(b, _ *Node) { b.Unreachable = []string{"c"} }, 1, 0},
		"both ways":    {func(b, c *Node) { b.Unreachable, c.Unreachable = []string{"c"}, []string{"b"} }, 2, 0},
		"node is down": {func(b, c *Node) { b.Unreachable, c.State, c.Serving = []string{"c"}, Down, false }, 0, 0},
		"not a member": {func(b, _ *Node) { b.Unreachable = []string{"d"} }, 0, 1},
	} {
		r := soundCluster()
		c.change(&r.Nodes[1], &r.Nodes[2])
		r.Judge()
		links := slices.DeleteFunc(r.Problems, func(p Problem) bool { return p.Code != "link" })
		if len(links) != c.links || *r.Tolerates != c.tolerates {
			t.Errorf("%s: problems %v, and %d failures tolerated; want %d and %d", name, links, *r.Tolerates, c.links, c.tolerates)
		}
	}
}
