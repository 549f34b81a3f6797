package health

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/backup/protection"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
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
		known  bool
		want   protection.Kept
	}{
		"it may return":  {[]uint64{0xa}, true, before},
		"it stays out":   {nil, true, nil},
		"nobody can say": {nil, false, before},
	} {
		p := &Reporter{Claims: func() ([]uint64, bool) { return c.claims, c.known }}
		if got := retentionsOf(p.mayReturn(before, nil), before); !maps.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// blobTable is the table in which the servers of a shared database store their retentions.
type blobTable struct {
	archive.Blobs
	names map[string]int64
}

func (b blobTable) List(context.Context) (map[string]int64, error) { return maps.Clone(b.names), nil }

func (b blobTable) Put(_ context.Context, name string, _ []byte) error {
	b.names[name] = 1
	return nil
}

func (b blobTable) Delete(_ context.Context, names ...string) error {
	maps.DeleteFunc(b.names, func(name string, _ int64) bool { return slices.Contains(names, name) })
	return nil
}

// TestRetentionOfCrashedInstance: a crashed server may restart, so its retention counts until it has left the roster
// and the operator acknowledges that.
func TestRetentionOfCrashedInstance(t *testing.T) {
	db, crashed := blobTable{names: map[string]int64{}}, Node{Name: "default", Host: "a", Role: Instance}
	entry := driver.Instance{ID: "a", Silent: time.Minute, Facts: []byte(`{"name":"default","host":"a","state":"up","complete":true}`)}
	roster := fixedRoster{all: []driver.Instance{{ID: "self"}, entry}}
	p := &Reporter{Self: Node{Name: "default", Host: "b", Role: Instance}, Roster: func() driver.Roster { return roster }}
	start := func(n Node, count int) protection.Kept {
		record := protection.InDatabase(db, n.RetentionKey(), func() bool { return true })
		known, err := record(t.Context(), protection.Own{Keeps: protection.Retention{Count: count}}, false)
		testaid.Must(t, err)
		return known.Others
	}
	acknowledge := func() {
		running, err := p.Running(t.Context())
		testaid.Must(t, err)
		testaid.Must(t, protection.Forget(t.Context(), db, running))
	}
	expect := func(when string, want int) {
		t.Helper()
		if got := start(p.Self, 2)[crashed.RetentionKey()].Count; got != want {
			t.Errorf("%s: it keeps %d snapshots, want %d", when, got, want)
		}
	}
	start(crashed, 30)
	expect("after the crash", 30)
	acknowledge()
	expect("acknowledged while it may restart", 30)
	roster.all = roster.all[:1]
	expect("it has left the roster", 30)
	acknowledge()
	expect("acknowledged after that", 0)
}
