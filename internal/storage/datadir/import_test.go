package datadir

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// keys is a source with n keys. The last key has the value last.
type keys struct {
	n    int64
	last string
}

func (k keys) State() mvcc.State { return mvcc.State{Revision: k.n + 1} }
func (keys) Close() error        { return nil }

func (k keys) Records(_ context.Context, fn func(*eventlog.Record) error) error {
	for i := int64(2); i <= k.n+1; i++ {
		r := eventlog.Record{Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: i}, CreateRevision: i, Version: 1, Key: fmt.Appendf(nil, "key%d", i), Value: []byte("v")}
		if i == k.n+1 {
			r.Value = []byte(k.last)
		}
		if err := fn(&r); err != nil {
			return err
		}
	}
	return nil
}

var twoNodes = driver.ClusterConfig{InitialCluster: "a=http://a:1,b=http://b:1", InitialClusterToken: "t"}

// restore restores src as the data of a cluster node or, without a cluster, of a single
// server.
func restore(t *testing.T, dir, name string, cluster driver.ClusterConfig, src snapshot.Source, replace bool) error {
	t.Helper()
	to, err := Place(dir).Target(&driver.Config{Name: name, Cluster: cluster}, replace)
	if err != nil {
		t.Fatal(err)
	}
	_, err = snapshot.Copy(t.Context(), datalog.NewSink(to, datalog.Options{}), src, nil)
	return err
}

// TestNewCluster: nodes that were restored from the same snapshot belong to one cluster,
// others do not. A node can open its restored data.
func TestNewCluster(t *testing.T) {
	t.Parallel()
	node := func(name, value string) (string, raftlog.Identity) {
		dir := t.TempDir()
		if err := restore(t, dir, name, twoNodes, keys{3000, value}, false); err != nil {
			t.Fatal(err)
		}
		id, known, err := raftlog.Identify(dir)
		if err != nil || !known {
			t.Fatalf("node %s: %v, %v", name, known, err)
		}
		return dir, id
	}
	dir, a := node("a", "v")
	_, b := node("b", "v")
	_, other := node("b", "w")
	if a.Cluster != b.Cluster || a.Node == b.Node || a.Cluster == other.Cluster {
		t.Errorf("nodes of one snapshot: %v, %v; of another: %v", a, b, other)
	}
	log, err := raftlog.Open(t.Context(), raftlog.Options{Dir: dir, Cluster: a.Cluster, ID: a.Node, Logger: testaid.NoLog()})
	if err != nil {
		t.Fatal(err)
	}
	if m := log.Members().Members; len(m) != 2 || m[0].Name == m[1].Name {
		t.Errorf("members %v", m)
	}
	if err := log.Close(); err != nil {
		t.Error(err)
	}
	if err := restore(t, dir, "a", driver.ClusterConfig{}, keys{1, "v"}, false); !errors.Is(err, datalog.ErrExists) {
		t.Errorf("over the data of a node: %v", err)
	}
}

// TestSameCluster: the ids depend only on the snapshot and the flags, so nodes that were
// restored by different versions of keelson find each other.
func TestSameCluster(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := restore(t, dir, "a", twoNodes, keys{3, "v"}, false); err != nil {
		t.Fatal(err)
	}
	want := raftlog.Identity{Cluster: 0x727f4d248685197b, Node: 0x28a03902f74b82c4}
	if id, _, err := raftlog.Identify(dir); err != nil || id != want {
		t.Errorf("%#v, %v, want %#v", id, err, want)
	}
}

// TestNoNodeAnyMore: after its data was replaced by that of a single server, a directory
// no longer belongs to a node.
func TestNoNodeAnyMore(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, cluster := range []driver.ClusterConfig{twoNodes, {}} {
		if err := restore(t, dir, "a", cluster, keys{9, "v"}, true); err != nil {
			t.Fatal(err)
		}
		if _, node, err := raftlog.Identify(dir); err != nil || node != (cluster.InitialCluster != "") {
			t.Errorf("a node's: %v, %v", node, err)
		}
	}
}

// TestNoSuchCluster: invalid flags for a node are refused before anything is written.
func TestNoSuchCluster(t *testing.T) {
	t.Parallel()
	moved := twoNodes
	moved.InitialAdvertisePeerURLs = []string{"http://c:1"}
	for name, c := range map[string]struct {
		cluster driver.ClusterConfig
		want    string
	}{
		"a":     {moved, "they must be the same"},
		"c":     {twoNodes, `--initial-cluster does not have this node, "c": set --name`},
		"a bad": {driver.ClusterConfig{InitialCluster: "a"}, "is not name=URL"},
	} {
		if _, err := Place(t.TempDir()).Target(&driver.Config{Name: name, Cluster: c.cluster}, false); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}
