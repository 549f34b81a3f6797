package cluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// dataFile returns the path of a file in the data directory of x.
func (x *node) dataFile(parts ...string) string {
	return filepath.Join(append([]string{x.Dir, "data"}, parts...)...)
}

// newest returns the last file, by name, that matches a pattern.
func newest(t *testing.T, pattern string) string {
	t.Helper()
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) == 0 {
		t.Fatalf("there is no %s: %v", pattern, err)
	}
	return files[len(files)-1]
}

// edit changes the content of a file.
func edit(t *testing.T, path string, change func([]byte) []byte) {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, change(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// records returns where each record of a file of the Raft log begins, and where the last
// one ends. A record is its length, whose highest byte describes the padding, then the
// data, then the padding.
func records(wal []byte) []int {
	at := 0
	begins := []int{0}
	for at+8 <= len(wal) {
		length := int64(binary.LittleEndian.Uint64(wal[at:]))
		if length == 0 {
			break
		}
		at += 8 + int(uint64(length)&^(0xff<<56))
		if length < 0 {
			at += int(length>>56) & 7
		}
		begins = append(begins, at)
	}
	return begins
}

// sector is the number of bytes that a disk writes as a whole.
const sector = 512

// TestTornRaftLog kills the leader and another node while clients race through all nodes.
// Then it leaves the first sectors of one more record at the end of their Raft logs, as a
// power cut during a write does. The nodes must start, and no acknowledged write may be
// lost.
func TestTornRaftLog(t *testing.T) {
	t.Parallel() // mostly waiting
	rnd := testaid.NewRandom(t)
	c := startCluster(t, 3)
	load := c.startLoad(faults.StartLoad(t, rnd), c.nodes...)
	for range faults.Rounds(t) {
		for _, ofLeader := range []bool{true, false} {
			load.Flows("before a node is killed")
			victim := c.leader()
			if !ofLeader {
				victim = c.others(victim)[rnd.IntN(2)]
			}
			victim.Kill()
			edit(t, newest(t, victim.dataFile("raft", "wal", "*.wal")), func(wal []byte) []byte {
				begins := records(wal)
				last, end := begins[len(begins)-2], begins[len(begins)-1]
				// A kill can end a write at a page's end. No power cut writes another record behind one that is torn.
				if page := (end - 1) / os.Getpagesize() * os.Getpagesize(); page > last && len(bytes.Trim(wal[page:end], "\x00")) == 0 {
					return wal
				}
				return tear(wal, end, rnd)
			})
			victim.Restart()
			c.serve("a torn raft log of "+victim.name, c.nodes...)
		}
	}
	c.finish(load, c.nodes...)
}

// tear leaves part of a record at the end of a file of the Raft log.
func tear(wal []byte, end int, rnd *rand.Rand) []byte {
	const size = 8 * sector
	if len(wal) < end+2*size { // an earlier repair has left no space for another record
		wal = append(wal, make([]byte, 2*size)...)
	}
	binary.LittleEndian.PutUint64(wal[end:], size)
	written := sector - end%sector + rnd.IntN(7)*sector
	for i := 8; i < written; i++ {
		wal[end+i] = byte(rnd.Uint32())
	}
	return wal
}

const damagedKeys = 200

// damaged is a place where the test flips a bit.
type damaged struct {
	file string // a pattern in the data directory; its newest match is damaged
	// part returns the bytes of which one is damaged.
	part func(content []byte) []byte
	// refused is in how many rounds, at least, the node must refuse to start. Some bits
	// do not matter, or not yet: padding, and parts of the database that nobody has read.
	refused int
	rounds  int
}

func whole(content []byte) []byte { return content }

var damages = []damaged{
	{"raft/wal/*.wal", func(wal []byte) []byte {
		begins := records(wal)
		return wal[:begins[len(begins)*3/4]] // damage at the end may look like a torn write
	}, 1, 6}, // where records are small, a fifth is padding
	{"raft/members-*.json", whole, 1, 3},
	{"raft/node.json", whole, 1, 3}, // the case of a field's name does not matter
	{"keelson.db", whole, 0, 5},
	{"keelson.db-wal", whole, 0, 3},
}

// TestDamage flips a bit in each kind of file of a node that was killed. The node must
// either refuse to start and say why, or refuse the requests that need the damaged data,
// or answer with what was written; it must never answer anything else. The other nodes go
// on. A node that did not start must start once its old files are back; for another one,
// a new node joins.
func TestDamage(t *testing.T) {
	tier.Full(t)
	t.Parallel() // mostly waiting
	rnd := testaid.NewRandom(t)
	c := startCluster(t, 3)
	written := make([]int64, damagedKeys) // the revision of each key
	for n := range damagedKeys {
		faults.Retry(t, "a write", func(ctx context.Context) error {
			resp, err := c.nodes[n%3].client.Put(ctx, fmt.Sprintf("key/%06d", n), faults.Value(n))
			if err == nil {
				written[n] = resp.Header.Revision
			}
			return err
		})
	}
	members := c.nodes
	victim := c.others(c.leader())[rnd.IntN(2)]
	saved := victim.save(t)
	for range faults.Rounds(t) {
		for _, d := range damages {
			outcomes := map[string]int{}
			for range d.rounds {
				outcome := c.startDamaged(victim, d, written, rnd)
				outcomes[outcome]++
				victim.Kill()
				rest := without(members, victim)
				if outcome == "does not start" {
					victim.load(t, saved)
					continue
				}
				// The node has promised to keep entries that are not in the old files.
				c.remove(rest, victim)
				victim = c.join(rest, func(*node) bool { return false })
				members = append(rest, victim)
				saved = victim.save(t)
			}
			c.serve(d.file+" was damaged, without "+victim.name, without(members, victim)...)
			if t.Logf("%s is damaged: %v", d.file, outcomes); outcomes["does not start"] < d.refused {
				t.Errorf("%s is damaged, and the node starts too often", d.file)
			}
		}
	}
	victim.Restart()
	c.serve("all was repaired", members...)
	c.sameData(members...)
}

// save kills a node that has all the data and returns a copy of its files.
func (x *node) save(t *testing.T) string {
	t.Helper()
	var last int64
	for range 20 { // so that its logs are not empty
		faults.Retry(t, "a write", func(ctx context.Context) error {
			resp, err := x.client.Put(ctx, "more", "")
			if err == nil {
				last = resp.Header.Revision
			}
			return err
		})
	}
	// The database follows the log within 50 ms, which nothing outside shows while the
	// node runs. Until then only the leader notices that the end of the Raft log is lost.
	for deadline := time.Now().Add(faults.Patience); ; x.Restart() {
		time.Sleep(200 * time.Millisecond)
		x.Kill()
		wal, err := os.Stat(x.dataFile("keelson.db-wal"))
		revision := x.databaseEnd(t)
		if err == nil && wal.Size() > 0 && revision >= last {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("the database of %s ends at revision %d and should at %d: %v, %v", x.name, revision, last, wal, err)
		}
	}
	saved := x.dataFile() + ".saved"
	copyAll(t, x.dataFile(), saved)
	return saved
}

// load replaces the files of a node by a saved copy.
func (x *node) load(t *testing.T, saved string) {
	t.Helper()
	if err := os.RemoveAll(x.dataFile()); err != nil {
		t.Fatal(err)
	}
	copyAll(t, saved, x.dataFile())
}

// copyAll copies a directory.
func copyAll(t *testing.T, from, to string) {
	t.Helper()
	if out, err := exec.Command("cp", "-a", "--sparse=always", from, to).CombinedOutput(); err != nil {
		t.Fatalf("cp: %v: %s", err, out)
	}
}

// startDamaged flips a bit, starts the node and returns what it does.
func (c *cluster) startDamaged(victim *node, d damaged, written []int64, rnd *rand.Rand) string {
	t := c.t
	t.Helper()
	var place int
	var bit byte = 1 << rnd.IntN(8)
	file := newest(t, victim.dataFile(strings.Split(d.file, "/")...))
	edit(t, file, func(content []byte) []byte {
		place = rnd.IntN(len(d.part(content)))
		content[place] ^= bit
		return content
	})
	victim.MayExit = true
	said := len(victim.Log())
	if err := victim.TryRestart(); err != nil {
		if log := string(victim.Log()[said:]); !strings.Contains(log, "corrupt") && !strings.Contains(log, "belongs to") && !strings.Contains(log, "is not a member of its cluster") {
			t.Errorf("bit %#x of byte %d of %s is damaged: it ends with\n%s", bit, place, file, victim.LogTail(3))
		}
		return "does not start"
	}
	outcome := c.readDamaged(victim, written)
	t.Logf("bit %#x of byte %d of %s is damaged: it %s", bit, place, filepath.Base(file), outcome)
	return outcome
}

// readDamaged reads every key through a node.
func (c *cluster) readDamaged(x *node, written []int64) string {
	outcome := "notices nothing"
	for n := range damagedKeys {
		key := fmt.Sprintf("key/%06d", n)
		try, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
		resp, err := x.client.Get(try, key, clientv3.WithSerializable())
		cancel()
		switch {
		case err != nil && !x.ends():
			outcome = "refuses some requests"
		case err != nil:
			return "stops"
		case len(resp.Kvs) != 1 || string(resp.Kvs[0].Value) != faults.Value(n) || resp.Kvs[0].ModRevision != written[n]:
			c.t.Errorf("%s is served as %.200v", key, resp.Kvs)
		}
	}
	return outcome
}

// ends reports whether the process has ended.
func (x *node) ends() bool {
	select {
	case <-x.Done():
		return true
	default:
		return false
	}
}
