package raftlog_test

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestEntriesArePackedWithRoster: until there is a roster, a member may be of a release that cannot read packed batches.
func TestEntriesArePackedWithRoster(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	nodes := nodesOf(t, newNetwork(), dir, 3)
	leader := leaderOf(t, nodes...)
	var head eventlog.Head
	write := func(text string) (plain bool) {
		b := batchOn(head, text)
		value := bytes.Repeat([]byte(text), 1000)
		b.Records[0].Value = value
		testaid.Must(t, leader.Append(t.Context(), b))
		head = after(b)
		for _, n := range nodes {
			_, err := n.Head(t.Context())
			testaid.Must(t, err)
			if got, err := n.Values(t.Context(), []int64{head.Seq}, nil); err != nil || !bytes.Equal(got[0], value) {
				t.Fatalf("node %d has another value for %s: %v", n.Status().ID, text, err)
			}
		}
		testaid.Must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || filepath.Ext(path) != ".wal" {
				return err
			}
			content, err := os.ReadFile(path)
			plain = plain || bytes.Contains(content, value)
			return err
		}))
		return plain
	}
	if !write("before the roster") {
		t.Error("an entry is packed without a roster")
	}
	testaid.Must(t, leader.SetRoster(t.Context(), roster.Roster{Format: roster.Format, Size: 3}))
	if write("after the roster") {
		t.Error("an entry is not packed although there is a roster")
	}
}
