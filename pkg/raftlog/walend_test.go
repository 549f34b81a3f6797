package raftlog

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// TestCheckEnd damages entries in a way that package wal takes for the end of the log. Lost
// sectors are found if a later write follows, or two if the damaged record does not show
// that it is an entry. What a power cut can leave of one write is no damage.
func TestCheckEnd(t *testing.T) {
	t.Parallel()
	const writes, together = 6, 3 // the last write has several entries
	dir := filepath.Join(t.TempDir(), "wal")
	w, err := wal.Create(zap.NewNop(), dir, []byte("metadata"))
	if err != nil {
		t.Fatal(err)
	}
	begins := make([]int, 0, writes+together) // where the entries are
	file := filepath.Join(dir, "0000000000000000-0000000000000000.wal")
	read := func() []byte {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	index := uint64(0)
	for i := range writes {
		at, _ := readRecords(read())
		var entries []*raftpb.Entry
		for range 1 + i/(writes-1)*(together-1) {
			index++
			entries = append(entries, &raftpb.Entry{Type: raftpb.EntryNormal.Enum(), Term: new(uint64(1)), Index: new(index), Data: make([]byte, 2000)})
		}
		if err := w.Save(&raftpb.HardState{Term: new(uint64(1)), Vote: new(uint64(1)), Commit: new(index)}, entries); err != nil {
			t.Fatal(err)
		}
		data := read()
		for range entries {
			begins = append(begins, at)
			_, size := recordAt(data[at:])
			at += size
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	clean := read()[:64<<10]
	if err := checkEnd(dir); err != nil {
		t.Errorf("without damage: %v", err)
	}
	for i, at := range begins {
		for what, tt := range map[string]struct {
			damage  func(b []byte, sector int) // sector is where the next one begins in b
			follows int                        // how many writes must follow
		}{
			"one bit":          {func(b []byte, _ int) { b[1000] = 1 }, 0},
			"one byte":         {func(b []byte, _ int) { b[1000] = 0xff }, 1},
			"zeros":            {func(b []byte, sector int) { clear(b[:sector+walSector]) }, 2},
			"zeros to the end": {func(b []byte, _ int) { clear(b) }, writes},
		} {
			data := append([]byte(nil), clean...)
			tt.damage(data[at:], walSector-at%walSector)
			if err := os.WriteFile(file, data, 0o600); err != nil {
				t.Fatal(err)
			}
			r, err := wal.OpenForRead(zap.NewNop(), dir, &walpb.Snapshot{Index: new(uint64(0)), Term: new(uint64(0))})
			if err != nil {
				t.Fatal(err)
			}
			_, _, entries, err := r.ReadAll()
			_ = r.Close()
			if err != nil || len(entries) != i {
				t.Errorf("%s at entry %d: package wal reads %d entries, %v: this test needs other damage", what, i+1, len(entries), err)
			}
			want := i < writes-tt.follows || tt.follows == 0
			if err := checkEnd(dir); (err != nil) != want {
				t.Errorf("%s at entry %d: %v, want an error: %t", what, i+1, err, want)
			}
		}
	}
}

// TestStartAfterLostRecords: a node does not start on a log that seems to end before durable
// entries. It would forget what it has acknowledged.
func TestStartAfterLostRecords(t *testing.T) {
	t.Parallel()
	dir, id := t.TempDir(), Identity{Cluster: 7, Node: 1}
	members := Members{Members: []clusterspec.Member{{ID: 1, PeerURLs: []string{"http://a"}}}}
	d, err := openDisk(dir, id, members)
	if err != nil {
		t.Fatal(err)
	}
	for i := range uint64(3) {
		index := firstIndex + 1 + i
		entry := &raftpb.Entry{Term: new(uint64(2)), Index: &index, Type: raftpb.EntryNormal.Enum(), Data: make([]byte, 2000)}
		if err := d.save(t.Context(), &raftpb.Message{Term: new(uint64(2)), Vote: new(uint64(1)), Commit: &index, Entries: []*raftpb.Entry{entry}}); err != nil {
			t.Fatal(err)
		}
	}
	file := filepath.Join(d.walDir(), "0000000000000000-0000000000000000.wal")
	if err := d.close(); err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	at := 0
	for r, size := recordAt(data); r.GetType() != wal.EntryType; r, size = recordAt(data[at:]) {
		at += size
	}
	data[at+1000] = 1
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := openDisk(dir, id, members); !errors.Is(err, eventlog.ErrCorrupt) || !strings.Contains(err.Error(), "durable records follow") {
		t.Errorf("the node starts: %v", err)
	}
}

// tail is a WAL file whose last write has one entry.
type tail struct {
	data    []byte
	at, end int // of the entry's record
}

// newTail writes an entry of about before bytes, and then one with value and state.
func newTail(t *testing.T, before int, value []byte, state *raftpb.HardState) tail {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "wal")
	w, err := wal.Create(zap.NewNop(), dir, []byte("metadata"))
	if err != nil {
		t.Fatal(err)
	}
	entry := func(index uint64, data []byte) []*raftpb.Entry {
		return []*raftpb.Entry{{Type: raftpb.EntryNormal.Enum(), Term: new(uint64(2)), Index: &index, Data: data}}
	}
	err = errors.Join(w.Save(&raftpb.HardState{Term: new(uint64(2))}, entry(1, bytes.Repeat([]byte("b"), before))), w.Save(state, entry(2, value)), w.Close())
	data, readErr := os.ReadFile(filepath.Join(dir, "0000000000000000-0000000000000000.wal"))
	if err = errors.Join(err, readErr); err != nil {
		t.Fatal(err)
	}
	x := tail{data: data[:8<<10]}
	for at := 0; ; {
		r, size := recordAt(data[at:])
		if r == nil {
			return x
		}
		if r.GetType() == wal.EntryType {
			x.at, x.end = at, at+size
		}
		at += size
	}
}

// judge returns where the valid records of data end, and why the rest is not a torn write.
func judge(data []byte) (end int, why string) {
	end, sum := validRecords(data)
	if isZero(data[end:]) {
		return end, ""
	}
	return end, whyNotTorn(data, end, sum)
}

// eachTail calls fn with entries of several kinds, at several places in a sector.
func eachTail(t *testing.T, fn func(name string, x tail)) {
	t.Helper()
	random := make([]byte, 1200)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random)
	for i, before := range []int{1, 392, 400} { // the frame is near the sector's beginning, and at its end
		for name, value := range map[string][]byte{
			"empty":           nil,
			"small":           []byte("value"),
			"random":          random,
			"zeros":           make([]byte, 1200),
			"zeros inside":    append(append([]byte("head"), make([]byte, 1100)...), "tail"...),
			"one bit per end": append(make([]byte, 1100), 1),
		} {
			var state *raftpb.HardState
			if i == 1 {
				state = &raftpb.HardState{Term: new(uint64(2)), Vote: new(uint64(9)), Commit: new(uint64(1))}
			}
			fn(name, newTail(t, before, value, state))
		}
	}
}

// TestFlippedTail flips bits of the newest entry. The entry must be intact, or the damage
// reported, unless the flip leaves exactly what a power cut can leave: a sector of zeros.
func TestFlippedTail(t *testing.T) {
	t.Parallel()
	eachTail(t, func(name string, x tail) {
		for i := x.at; i < x.end; i += Sparse {
			for bit := range 8 {
				if i > x.at+40 && i < x.end-16 && (i%13 != 0 || bit != i%8) {
					continue
				}
				x.data[i] ^= 1 << bit
				if end, why := judge(x.data); end < x.end && why == "" && !unwritten(x.data, x.at, i) {
					t.Errorf("%s at %d: bit %d of byte %d is flipped, and the entry is dropped", name, x.at, bit, i-x.at)
				}
				x.data[i] ^= 1 << bit
			}
		}
	})
}

// TestTornTail loses every subset of the sectors of the last write, and ends the file at
// each sector: none of that is damage.
func TestTornTail(t *testing.T) {
	t.Parallel()
	eachTail(t, func(name string, x tail) {
		first := x.at / walSector
		sectors := (x.end+64)/walSector - first + 1
		for lost := range 1 << sectors {
			data := bytes.Clone(x.data)
			for s := range sectors {
				if lost>>s&1 == 1 {
					clear(data[max(x.at, (first+s)*walSector) : (first+s+1)*walSector])
				}
			}
			for s := 1; s <= sectors+1; s++ {
				if _, why := judge(data[:(first+s)*walSector]); why != "" {
					t.Errorf("%s at %d: sectors %b of %d are lost: %s", name, x.at, lost, s, why)
				}
			}
		}
	})
}

// TestOlderFileIsNeverTorn: package wal, when it only reads, ends the log at an older file
// that was cut short.
func TestOlderFileIsNeverTorn(t *testing.T) {
	t.Parallel()
	x, dir := newTail(t, 1, bytes.Repeat([]byte("v"), 1000), nil), t.TempDir()
	for i, name := range []string{"0-0.wal", "1-3.wal"} {
		if err := os.WriteFile(filepath.Join(dir, name), x.data[:walSector], 0o600); err != nil {
			t.Fatal(err)
		}
		if err := checkEnd(dir); (err != nil) != (i == 1) {
			t.Errorf("with %d files: %v", i+1, err)
		}
	}
}
