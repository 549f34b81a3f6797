package health

import (
	"context"
	"errors"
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
	old := func(has ...protection.Setting) []Node {
		return []Node{{ID: "a", State: Up, Protection: &Protection{Has: has}}}
	}
	lost, unknown := []protection.Setting{protection.SnapshotRetention}, protection.Kept{"a": count(protection.All - 1)}
	for name, c := range map[string]struct {
		nodes        []Node
		before, want protection.Kept
	}{
		"it is down":                        {[]Node{down}, long, long},
		"it has lowered its retention":      {[]Node{up("a", 3, nil), up("b", 0, long)}, long, short},
		"only another node saw it raised":   {[]Node{down, up("b", 0, long)}, short, long},
		"only this node saw it raised":      {[]Node{down, up("b", 0, short)}, long, long},
		"it was removed":                    {[]Node{up("b", 0, long)}, long, nil},
		"an old release without backups":    {[]Node{{ID: "a", State: Up}}, long, nil},
		"an old release with the default":   {old(protection.Snapshots), nil, protection.Kept{"a": count(7)}},
		"an old release with another value": {old(protection.Snapshots, protection.SnapshotRetention), long, unknown},
		"it has lost its setting":           {[]Node{{ID: "a", State: Up, Protection: &Protection{Keeps: count(7), Lacks: lost}}}, long, unknown},
	} {
		if got := retentionsOf(c.nodes, c.before); !maps.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// TestRetentionOfReturningNode: a member that was removed with its Node may only be rebooting.
func TestRetentionOfReturningNode(t *testing.T) {
	before := protection.Kept{"a": {Count: 30}}
	for name, c := range map[string]struct {
		claims []uint64
		err    error
		want   protection.Kept
	}{
		"it may return":  {[]uint64{0xa}, nil, before},
		"it stays out":   {nil, nil, nil},
		"nobody can say": {nil, errors.New("no data"), before},
	} {
		p := &Reporter{Claims: func(context.Context) ([]uint64, error) { return c.claims, c.err }}
		if got := retentionsOf(p.mayReturn(t.Context(), before, nil), before); !maps.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
