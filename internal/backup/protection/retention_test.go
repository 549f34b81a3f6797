package protection

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/testaid"
)

const day = 24 * time.Hour

func TestExceeds(t *testing.T) {
	for _, c := range []struct {
		name       string
		other, own Retention
		want       []Setting
	}{
		{"the same", Retention{7, 0, day, day}, Retention{7, 0, day, day}, nil},
		{"fewer", Retention{Count: 3}, Retention{Count: 7}, nil},
		{"more", Retention{Count: 8}, Retention{Count: 7}, []Setting{SnapshotRetention}},
		{"all", Retention{Count: All, Every: day}, Retention{Age: day, Every: time.Hour}, []Setting{SnapshotRetention}},
		{"this one keeps all", Retention{Age: day}, Retention{Count: All}, nil},
		{"an age beside a count", Retention{Age: day}, Retention{Count: 7}, []Setting{SnapshotRetention}},
		{"a sparser schedule", Retention{Count: 7, Every: day}, Retention{Count: 7, Every: time.Hour}, []Setting{Snapshots}},
		{"a denser schedule", Retention{Count: 7, Every: time.Hour}, Retention{Count: 7, Every: day}, nil},
		{"daylight saving time", Retention{Count: 7, Every: 25 * time.Hour}, Retention{Count: 7, Every: day}, nil},
		{"the same age on another schedule", Retention{Age: day, Every: day}, Retention{Age: day, Every: time.Hour}, nil},
		{"a longer continuous backup", Retention{Continuous: 2 * day}, Retention{Continuous: day}, []Setting{ContinuousRetention}},
		{"this one makes no backups", Retention{7, 0, day, day}, Retention{}, nil},
	} {
		if got := c.other.Exceeds(c.own); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

func expectOthers(t *testing.T, m *Monitor, want Kept) {
	t.Helper()
	if got, err := m.Refresh(); err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

func TestRetentionsOfPeersOutlastRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file, peers := filepath.Join(t.TempDir(), "peers"), Kept{"a1": {30, 0, day, 7 * day}, "b2": {Age: 1500 * time.Millisecond}}
		expectOthers(t, monitor(t, OfPeers(file, func(context.Context, Kept) (Known, bool) { return Known{Others: peers}, true })), peers)
		silent := func(_ context.Context, before Kept) (Known, bool) { return Known{Others: before}, false }
		expectOthers(t, monitor(t, OfPeers(file, silent)), peers)
	})
}

func TestServerRemembersEncryption(t *testing.T) {
	file := filepath.Join(t.TempDir(), "own")
	for i, step := range []struct {
		own  Own
		want bool
	}{{Own{}, false}, {Own{Has: []Setting{Encryption}}, true}, {Own{}, true}, {Own{Waived: []Setting{Encryption}}, false}, {Own{}, false}} {
		m := NewMonitor(step.own, testaid.NoLog())
		m.Run(t.Context(), OfSelf(file, nil))
		if m.HasEncrypted() != step.want || len(m.Lacking()) > 0 {
			t.Errorf("start %d: got %t, and it lacks %v", i, m.HasEncrypted(), m.Lacking())
		}
	}
}

// table is the blobs of a database that works.
type table struct {
	archive.Blobs
	names map[string]int64
}

func (b table) List(context.Context) (map[string]int64, error) { return maps.Clone(b.names), nil }

func (b table) Put(_ context.Context, name string, _ []byte) error {
	b.names[name] = 1
	return nil
}

func (b table) Delete(_ context.Context, names ...string) error {
	maps.DeleteFunc(b.names, func(name string, _ int64) bool { return slices.Contains(names, name) })
	return nil
}

func TestRetentionsInDatabase(t *testing.T) {
	db := table{names: map[string]int64{}}
	start := func(server string, count int) Kept {
		t.Helper()
		known, err := InDatabase(db, server, func() bool { return true })(t.Context(), Own{Keeps: Retention{Count: count}}, false)
		testaid.Must(t, err)
		return known.Others
	}
	expect := func(why string, want Kept) {
		t.Helper()
		if got := start("b", 2); !maps.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", why, got, want)
		}
	}
	start("host-a", 30)
	expect("another server has run", Kept{"host-a": {Count: 30}})
	start("host-a", 20)
	expect("it has restarted with less", Kept{"host-a": {Count: 20}})
	for i := range 3 * manyServers {
		start(fmt.Sprint("pod", i), 5)
	}
	if others := start("b", 2); len(others) > manyServers || others["host-a"].Count != 20 {
		t.Errorf("after many pods: %v", others)
	}
	testaid.Must(t, Forget(t.Context(), db, []string{"b", "host-a"}))
	expect("the pods are forgotten", Kept{"host-a": {Count: 20}})
}
