package raftlog

import (
	"context"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
)

// TestFullWAL: after a write that found no space, and left a part of a record, the
// WAL has what was durable before, and takes the write when there is space.
func TestFullWAL(t *testing.T) {
	t.Parallel()
	dir, id := t.TempDir(), Identity{Cluster: 7, Node: 1}
	members := Members{Members: []clusterspec.Member{{ID: 1, PeerURLs: []string{"http://a"}}, {ID: 2, PeerURLs: []string{"http://b"}}}}
	d, err := openDisk(dir, id, members)
	if err != nil {
		t.Fatal(err)
	}
	save := func(first, last uint64) {
		t.Helper()
		m := &raftpb.Message{Term: new(uint64(2)), Vote: new(uint64(1)), Commit: new(first - 1)}
		for index := first; index <= last; index++ {
			m.Entries = append(m.Entries, &raftpb.Entry{Term: new(uint64(2)), Index: new(index), Type: raftpb.EntryNormal.Enum()})
		}
		if err := d.save(t.Context(), m); err != nil {
			t.Fatal(err)
		}
	}
	save(2, 9)
	tearWAL(t, d)
	if done, err := d.mark(mark{index: 5, term: 2}); done || err != nil {
		t.Errorf("a mark after a torn record: %v, %v", done, err)
	}
	save(10, 12)
	save(13, 14)
	want := d.content(t)
	if err := d.close(); err != nil {
		t.Fatal(err)
	}
	if d, err = openDisk(dir, id, members); err != nil {
		t.Fatal(err)
	}
	if got := d.content(t); got != want {
		t.Errorf("it says\n%s\nand not\n%s", got, want)
	}
	tearWAL(t, d)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := d.save(ended, &raftpb.Message{Term: new(uint64(3))}); !errors.Is(err, context.Canceled) && err != nil {
		t.Errorf("a write that is not waited for: %v", err)
	}
	if err := d.close(); err != nil {
		t.Fatal(err)
	}
}

// TestMarkThatFoundNoSpace: one that is there all the same, since only its fsync had
// failed, is not followed by an older one, for which files would be missing.
func TestMarkThatFoundNoSpace(t *testing.T) {
	t.Parallel()
	dir, id := t.TempDir(), Identity{Cluster: 7, Node: 1}
	members := Members{Members: []clusterspec.Member{{ID: 1, PeerURLs: []string{"http://a"}}, {ID: 2, PeerURLs: []string{"http://b"}}}}
	d, err := openDisk(dir, id, members)
	if err != nil {
		t.Fatal(err)
	}
	save := func(first, last uint64, bytes int) {
		t.Helper()
		m := &raftpb.Message{Term: new(uint64(2)), Vote: new(uint64(1)), Commit: new(last)}
		for index := first; index <= last; index++ {
			m.Entries = append(m.Entries, &raftpb.Entry{Term: new(uint64(2)), Index: new(index), Type: raftpb.EntryConfChange.Enum(), Data: make([]byte, bytes)})
		}
		if err := d.save(t.Context(), m); err != nil {
			t.Fatal(err)
		}
	}
	save(2, 18, 1<<20) // another file begins
	save(19, 21, 10)
	conf := &raftpb.ConfState{Voters: []uint64{1, 2}}
	if err := errors.Join(
		(markFile{Members: members}).write(dir, 20),
		d.wal.SaveSnapshot(&walpb.Snapshot{Index: new(uint64(20)), Term: new(uint64(2)), ConfState: conf}),
	); err != nil {
		t.Fatal(err)
	}
	d.torn = true
	save(22, 22, 10)
	if _, err := d.mark(mark{index: 5, term: 2, conf: conf, members: members}); err != nil {
		t.Error(err)
	}
	if err := d.close(); err != nil {
		t.Fatal(err)
	}
	if d, err = openDisk(dir, id, members); err != nil {
		t.Fatal(err)
	}
	if err := d.close(); err != nil {
		t.Fatal(err)
	}
}

// tearWAL leaves what a write has left that found no space.
func tearWAL(t *testing.T, d *disk) {
	t.Helper()
	path := filepath.Join(d.walDir(), "0000000000000000-0000000000000000.wal")
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	end := 0
	for binary.LittleEndian.Uint64(content[end:]) != 0 {
		length := int64(binary.LittleEndian.Uint64(content[end:]))
		if end += 8 + int(uint64(length)&^(0xff<<56)); length < 0 {
			end += int(length>>56) & 7
		}
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	part := binary.LittleEndian.AppendUint64(nil, 4096)
	_, err = f.WriteAt(append(part, "part of a record"...), int64(end))
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	d.torn = true
}
