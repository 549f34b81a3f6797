package cluster

import (
	"bytes"
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

type span struct{ began, ended time.Time }

// snapshots returns the times at which x was making a snapshot, according to its log.
func (x *node) snapshots(t *testing.T) (all []span) {
	for line := range bytes.Lines(x.Log()) {
		var entry struct {
			Ts        time.Time
			Msg, Took string
		}
		if json.Unmarshal(line, &entry) == nil && entry.Msg == "backup done" {
			took, err := time.ParseDuration(entry.Took)
			testaid.Must(t, err)
			all = append(all, span{entry.Ts.Add(time.Millisecond - took), entry.Ts}) // took is rounded
		}
	}
	return all
}

// TestSnapshotsTakeTurns: each node fills its own directory, one at a time, and continues when another is killed.
func TestSnapshotsTakeTurns(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c := startClusterOf(t, 3, func(int) string {
		settings := "KEELSON_SNAPSHOT_SCHEDULE='@every 1s' KEELSON_RESTORE_IF_EMPTY=true KEELSON_SNAPSHOT_DIR=" + harness.TempDir(t)
		return wrap(t, settings, harness.KeelsonBinary(t))
	})
	awaitSnapshots := func(nodes []*node) {
		for _, x := range nodes {
			want := len(x.snapshots(t)) + 2
			harness.Eventually(t, x.name+" makes snapshots", func() bool { return len(x.snapshots(t)) >= want })
		}
	}
	awaitSnapshots(c.nodes)
	leader := c.leader()
	leader.Kill()
	awaitSnapshots(c.others(leader))
	var all []span
	for _, x := range c.nodes {
		all = append(all, x.snapshots(t)...)
	}
	slices.SortFunc(all, func(a, b span) int { return a.ended.Compare(b.ended) })
	for i, s := range all[1:] {
		if s.began.Before(all[i].ended) {
			t.Errorf("two snapshots overlap: %v and %v", all[i], s)
		}
	}
}
