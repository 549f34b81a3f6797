package health

import (
	"maps"
	"testing"

	"github.com/keelson-io/keelson/internal/backup/protection"
)

func TestRetentionsOf(t *testing.T) {
	count := func(n int) protection.Retention { return protection.Retention{Count: n} }
	up := func(id string, keeps int, others protection.Kept) Node {
		return Node{ID: id, State: Up, Protection: &Protection{Keeps: count(keeps), Others: others}}
	}
	down := Node{ID: "a", State: Down}
	long, short := protection.Kept{"a": count(30)}, protection.Kept{"a": count(3)}
	for name, c := range map[string]struct {
		nodes        []Node
		before, want protection.Kept
	}{
		"it is down":                         {[]Node{down}, long, long},
		"it has lowered its retention":       {[]Node{up("a", 3, nil), up("b", 0, long)}, long, short},
		"only another node saw it raised":    {[]Node{down, up("b", 0, long)}, short, long},
		"only this node saw it raised":       {[]Node{down, up("b", 0, short)}, long, long},
		"it was removed":                     {[]Node{up("b", 0, long)}, long, nil},
		"it has gone back to an old release": {[]Node{{ID: "a", State: Up}}, long, nil},
	} {
		if got := retentionsOf(c.nodes, c.before); !maps.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
