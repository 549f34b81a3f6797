package raftlog

import (
	"path/filepath"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// TestOverwrittenEntriesStayGone: a new leader replaces the end of the log with fewer
// entries, and the node marks the last of them. After a restart the log must still end
// there, or the node would vote for a candidate that lacks a committed entry.
func TestOverwrittenEntriesStayGone(t *testing.T) {
	t.Parallel()
	dir, id := t.TempDir(), Identity{Cluster: 7, Node: 1}
	members := Members{Members: []clusterspec.Member{{ID: 1, PeerURLs: []string{"http://a"}}, {ID: 2, PeerURLs: []string{"http://b"}}}}
	d, err := openDisk(filepath.Join(dir, layout.Raft), id, members)
	if err != nil {
		t.Fatal(err)
	}
	save := func(term, first, last, commit uint64) {
		t.Helper()
		m := &raftpb.Message{Term: &term, Vote: new(uint64(0)), Commit: &commit}
		for index := first; index <= last; index++ {
			m.Entries = append(m.Entries, &raftpb.Entry{Term: &term, Index: &index})
		}
		if err := d.save(t.Context(), m); err != nil {
			t.Fatal(err)
		}
	}
	restart := func(wantIndex, wantTerm uint64) {
		t.Helper()
		if err := d.close(); err != nil {
			t.Fatal(err)
		}
		if in, err := Inspect(dir); err != nil || in.Last != wantIndex || in.LastTerm != wantTerm {
			t.Errorf("Inspect: %+v, %v, want the last entry %d/%d", in, err, wantTerm, wantIndex)
		}
		if d, err = openDisk(filepath.Join(dir, layout.Raft), id, members); err != nil {
			t.Fatal(err)
		}
		index, _ := d.mem.LastIndex() // it never fails
		if term, err := d.mem.Term(index); err != nil || index != wantIndex || term != wantTerm {
			t.Errorf("the last entry is %d/%d (%v), want %d/%d", term, index, err, wantTerm, wantIndex)
		}
	}
	save(2, 2, 6, 2)
	save(3, 3, 3, 3)
	if done, err := d.mark(mark{index: 3, term: 3, conf: &raftpb.ConfState{Voters: []uint64{1, 2}}, members: members}); !done || err != nil {
		t.Fatalf("mark: %v, %v", done, err)
	}
	restart(3, 3)
	restart(3, 3)
	save(3, 4, 4, 3)
	restart(4, 3)
	if err := d.close(); err != nil {
		t.Fatal(err)
	}
}
