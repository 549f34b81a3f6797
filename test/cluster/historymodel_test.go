package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// TestHistoryModel records its own writes, and plays each incident in a random order. After each one, every
// server must have all versions of the current timeline, and none of another.
func TestHistoryModel(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"SQLite", threeNodes, "PostgreSQL", "MariaDB"} {
		t.Run(kind, func(t *testing.T) {
			if kind != "SQLite" {
				tier.Full(t)
			}
			t.Parallel()
			m := newHistoryModel(t, kind)
			m.start(m.servers...)
			incidents := map[string]func(){
				"kill": m.kill, "purge": m.purge, "restore": m.goBack, "undo a restore": m.goBackAndForth, "restore a discarded state": m.revive,
			}
			if kind == threeNodes {
				incidents["replace"] = m.replaceAll
			} else {
				incidents["lose writes"] = m.lose
			}
			names := slices.Sorted(maps.Keys(incidents))
			for _, i := range m.rnd.Perm(len(names)) {
				m.work()
				t.Log(names[i], "at revision", m.revision(m.servers[0]))
				incidents[names[i]]()
				m.check(m.servers...)
			}
		})
	}
}

const modelPrefix = "/registry/configmaps/shop/"

// modelWrite is a put, or with an empty value a deletion.
type modelWrite struct {
	revision   int64
	key, value string
	unseen     bool // only a discarded history has had it
	purged     bool
}

type timeline struct {
	writes    []modelWrite
	compacted int64
	jumps     []int64 // the revisions that it was raised to
}

func (l timeline) clone() timeline {
	return timeline{slices.Clone(l.writes), l.compacted, slices.Clone(l.jumps)}
}

func (l timeline) at(revision int64) map[string]modelWrite {
	state := make(map[string]modelWrite)
	for _, w := range l.writes {
		if w.revision <= revision {
			state[w.key] = w
		}
	}
	maps.DeleteFunc(state, func(_ string, w modelWrite) bool { return w.value == "" })
	return state
}

type historyModel struct {
	*site
	timeline
	rnd     *rand.Rand
	written []int64 // the revisions of all timelines
}

func newHistoryModel(t *testing.T, kind string) *historyModel {
	return &historyModel{site: newSite(t, kind), rnd: testaid.NewRandom(t)}
}

func (m *historyModel) anyServer() *siteServer { return m.servers[m.rnd.IntN(len(m.servers))] }

// work writes and compacts. Some values are large, so that segments become packs.
func (m *historyModel) work() {
	if len(m.writes) == 0 {
		m.write("constant", "as every cluster has some")
	}
	for range 1 + m.rnd.IntN(30) {
		name := fmt.Sprint("k", m.rnd.IntN(8))
		var value []byte
		if _, exists := m.at(1 << 62)[modelPrefix+name]; !exists || m.rnd.IntN(3) > 0 {
			for range 1 + m.rnd.IntN(2)*1000 {
				value = fmt.Appendf(value, "%016x", m.rnd.Uint64())
			}
		}
		revision := m.write(name, string(value))
		if m.rnd.IntN(8) == 0 {
			m.compact(revision - m.rnd.Int64N(3))
		}
	}
}

// write is safe to repeat after a lost answer, since nobody else writes.
func (m *historyModel) write(name, value string) int64 {
	w, x := modelWrite{key: modelPrefix + name, value: value}, m.anyServer()
	op, unchanged := clientv3.OpPut(w.key, value), clientv3.Compare(clientv3.ModRevision(w.key), "=", m.at(1 << 62)[w.key].revision)
	if value == "" {
		op = clientv3.OpDelete(w.key)
	}
	faults.Retry(m.t, "a write", func(ctx context.Context) error {
		resp, err := x.client.Txn(ctx).If(unchanged).Then(op).Commit()
		if err == nil {
			w.revision = resp.Header.Revision
		}
		return err
	})
	m.writes, m.written = append(m.writes, w), append(m.written, w.revision)
	return w.revision
}

func (m *historyModel) compact(revision int64) {
	x := m.anyServer()
	faults.Retry(m.t, "a compaction", func(ctx context.Context) error {
		if _, err := x.client.Compact(ctx, revision); !errors.Is(err, rpctypes.ErrCompacted) {
			return err
		}
		return nil
	})
	m.compacted = max(m.compacted, revision)
}

func (m *historyModel) kill() {
	x := m.anyServer()
	m.compact(m.revision(x))
	x.Kill()
	m.start(x)
}

func (m *historyModel) purge() {
	name := fmt.Sprint("k", m.rnd.IntN(8))
	m.write(name, "leaked")
	m.compacted = m.write(name, "rotated")
	m.site.purge("cm/"+name, "-n", "shop", "--yes", "--endpoints", m.anyServer().endpoint)
	for i, w := range m.writes[:len(m.writes)-1] {
		m.writes[i].purged = w.purged || w.key == modelPrefix+name && w.value != ""
	}
}

// replaceAll waits between the nodes only as status advises.
func (m *historyModel) replaceAll() {
	for _, x := range m.servers {
		m.awaitStatus(x, "part of the history", false)
		m.replace(x)
		m.check(x)
		m.work()
	}
}

// continueFrom makes a timeline the current one, at the revision that the servers have now.
func (m *historyModel) continueFrom(l timeline) {
	m.timeline = l
	m.compacted = m.revision(m.servers[0])
	m.jumps = append(m.jumps, m.compacted)
}

func (m *historyModel) lose() {
	kept := m.clone()
	m.loseWrites(func() {
		m.work()
		if m.database == nil { // a repair cannot complete a lost compaction that the history has only in part
			m.check(m.servers...)
		}
	})
	m.continueFrom(kept)
}

func (m *historyModel) snapshot() (file string, l timeline) {
	file = filepath.Join(m.t.TempDir(), "snapshot.db")
	m.revision(m.servers[0]) // it has caught up
	m.keelson("snapshot", "save", file, "--endpoints", m.servers[0].endpoint)
	return file, m.clone()
}

func (m *historyModel) restoreTo(file string, l timeline) (kept string) {
	m.check(m.servers[0])
	m.awaitStatus(m.servers[0], "part of the history", false)
	kept = m.restore(file)
	m.continueFrom(l)
	return kept
}

func (m *historyModel) goBack() {
	file, l := m.snapshot()
	m.work()
	m.restoreTo(file, l)
}

// goBackAndForth undoes a restore, which brings back every version.
func (m *historyModel) goBackAndForth() {
	file, earlier := m.snapshot()
	m.write("k0", "only in the history")
	m.compact(m.write("k0", ""))
	m.work()
	later := m.clone()
	kept := m.restoreTo(file, earlier)
	m.work()
	m.restoreTo(kept, later)
}

// revive restores a snapshot of a discarded timeline, whose compacted versions the first restore has dropped.
func (m *historyModel) revive() {
	earlierFile, earlier := m.snapshot()
	m.work()
	laterFile, later := m.snapshot()
	for i := len(earlier.writes); i < len(later.writes); i++ {
		later.writes[i].unseen = later.writes[i].revision < later.compacted
	}
	m.restoreTo(earlierFile, earlier)
	m.work()
	m.restoreTo(laterFile, later)
}

func (m *historyModel) check(servers ...*siteServer) {
	m.t.Helper()
	for _, x := range servers {
		var r past.Reader
		faults.Retry(m.t, "opening the history", func(ctx context.Context) (err error) {
			r, err = past.OpenServer(ctx, faults.NewClient(m.t, x.endpoint), remote.ReadOptions{})
			return err
		})
		if err := errors.Join(m.checkVersions(r), m.checkStates(r), r.Close()); err != nil {
			m.t.Fatalf("%s: %v", x.name, err)
		}
	}
}

func (m *historyModel) checkVersions(r past.Reader) error {
	missing, unreported := slices.Clone(m.writes), slices.Clone(m.jumps)
	all := past.In(past.Prefix(modelPrefix))
	all.Gap = func(g past.Gap) {
		unreported = slices.DeleteFunc(unreported, func(n int64) bool { return n == g.Until })
	}
	err := r.Versions(m.t.Context(), all, func(v *past.Version) error {
		before := len(missing)
		missing = slices.DeleteFunc(missing, func(w modelWrite) bool { return m.matches(w, v) })
		if len(missing) == before {
			return fmt.Errorf("revision %d of %s is not of this timeline, or comes twice", v.Revision, v.Key)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(missing, func(w modelWrite) bool { return !w.unseen }); i >= 0 {
		return fmt.Errorf("revision %d of %s is missing", missing[i].revision, missing[i].key)
	}
	if len(unreported) > 0 {
		return fmt.Errorf("no gaps end at %v", unreported)
	}
	return nil
}

// matches reports whether v is exactly w, or says why it is not.
func (m *historyModel) matches(w modelWrite, v *past.Version) bool {
	switch {
	case w.key != string(v.Key):
		return false
	case w.purged || v.Purged:
		return w.purged && v.Purged && v.Revision <= w.revision && w.revision <= v.ThinnedUntil
	case v.Deleted && v.Unseen != 0:
		return w.value == "" && v.Unseen < w.revision && w.revision <= v.Revision
	}
	return w.revision == v.Revision && w.value == string(v.Value)
}

func (m *historyModel) checkStates(r past.Reader) error {
	all := past.In(past.Prefix(modelPrefix))
	all.Thinned = true
	for _, revision := range slices.Concat(m.written, m.jumps) {
		want := m.at(revision)
		err := r.Live(m.t.Context(), all, revision, func(v *past.Version) error {
			if !m.matches(want[string(v.Key)], v) {
				return fmt.Errorf("%s has revision %d, want %d", v.Key, v.Revision, want[string(v.Key)].revision)
			}
			delete(want, string(v.Key))
			return nil
		})
		known := slices.Contains(m.jumps, revision) || slices.ContainsFunc(m.writes, func(w modelWrite) bool { return w.revision == revision && !w.unseen })
		if known && (err != nil || len(want) > 0) || !known && !errors.Is(err, past.ErrGap) {
			return errors.Join(err, fmt.Errorf("revision %d (known: %t) lacks %v", revision, known, slices.Collect(maps.Keys(want))))
		}
	}
	return nil
}

// TestReleasedNodesShareHistory: a node between two of the previous release answers through them, and copies
// the history once status's advice is followed.
func TestReleasedNodesShareHistory(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	m := newHistoryModel(t, threeNodes)
	for _, x := range m.servers {
		x.program = harness.PreviousBinary(t)
	}
	m.start(m.servers...)
	m.work()
	m.write("last", "1")
	m.compact(m.write("last", ""))
	m.check(m.servers...)
	fresh := m.servers[2]
	fresh.program = harness.KeelsonBinary(t)
	m.replace(fresh)
	m.work()
	m.check(m.servers...)
	m.checkAsUser(fresh)
	for _, x := range m.servers[:2] {
		m.stop(x)
		x.program = harness.KeelsonBinary(t)
		m.start(x)
	}
	m.awaitStatus(fresh, "part of the history", false)
	for _, x := range m.servers[:2] { // only the copy is left
		m.replace(x)
	}
	m.check(fresh)
}

// checkAsUser checks that a user gets the history of its own keys, and no other.
func (m *historyModel) checkAsUser(x *siteServer) {
	etcdctl := func(line string) {
		m.run(harness.Tool(m.t, "etcdctl"), append(strings.Fields(line), "--endpoints", x.endpoint, "--dial-timeout=1m", "--command-timeout=1m")...)
	}
	for _, line := range []string{
		"user add root:pw", "user add u:pw", "role add r", "role grant-permission r read " + modelPrefix + "last", "user grant-role u r", "auth enable",
	} {
		etcdctl(line)
	}
	if log := m.keelson("log", "cm", "-n", "shop", "--user=u:pw", "--dial-timeout=1m", "--endpoints", x.endpoint); !strings.Contains(log, "created") || strings.Contains(log, "constant") {
		m.t.Errorf("the user's log:\n%s", log)
	}
	etcdctl("auth disable --user=root:pw")
}

// TestHistoryWithLeadersDatabase: a node that was down for too long gets the versions that were compacted meanwhile.
func TestHistoryWithLeadersDatabase(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	m := newHistoryModel(t, threeNodes)
	all, late := m.servers, m.servers[2]
	for _, x := range all {
		x.flags = append(x.flags, "--snapshot-count=20")
	}
	m.start(all...)
	m.work()
	m.compact(m.revision(late))
	m.check(late)
	m.stop(late)
	m.servers = all[:2]
	m.work()
	for range 100 { // enough for checkpoints, which shorten the Raft log
		faults.Retry(t, "a write", func(ctx context.Context) error {
			_, err := all[0].client.Put(ctx, "filler", strings.Repeat("x", 512<<10))
			return err
		})
	}
	m.compact(m.write("last", "1"))
	m.check(m.servers...)
	m.stop(m.servers...) // a restart drops the entries before the last mark
	m.start(m.servers...)
	m.start(late)
	m.check(late)
	if !strings.Contains(string(late.Log()), "the history restarts") {
		t.Fatal("the node did not need the leader's database")
	}
	m.awaitStatus(late, "part of the history", false)
	m.stop(all...)
	m.keelson("get", "--raw", modelPrefix+"constant", "--revision=2", "--from", late.data)
}

// TestHistoryOnNoNode: status names the node that has the history, and warns once that node is lost.
func TestHistoryOnNoNode(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	m := newHistoryModel(t, threeNodes)
	m.start(m.servers...)
	m.write("key", "1")
	m.compact(m.write("key", "2"))
	m.check(m.servers...)
	m.run("sh", "-ec", `for f in n[012]/history/0*; do echo >>"$f"; done`) // damaged segments are not copied
	m.replace(m.servers[2])
	m.replace(m.servers[1])
	m.awaitStatus(m.servers[0], "n1: it lacks the earlier part of the history, which n0 has", true)
	m.replace(m.servers[0])
	m.awaitStatus(m.servers[0], "n0: no running node has", true)
}

// TestPurgeSurvivesFailover: the database loses a purge under its running servers.
func TestPurgeSurvivesFailover(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	m := newHistoryModel(t, "PostgreSQL")
	m.start(m.servers...)
	m.write("db", "leaked")
	m.write("db", "rotated")
	run := func(args ...string) string {
		return m.keelson(append(args, "cm/db", "-n", "shop", "--endpoints", m.servers[0].endpoint)...)
	}
	m.loseWrites(func() {
		m.write("db", "lost")
		m.site.purge("cm/db", "-n", "shop", "--yes", "--endpoints", m.servers[0].endpoint)
	})
	harness.Eventually(t, "the purge applies again", func() bool { return strings.Contains(run("log"), "1 version purged") })
	m.awaitStatus(m.servers[1], "current again in "+modelPrefix+"db", true)
	m.compact(m.write("db", "later"))
	run("get", "--revision=3") // it was current again, so it stays
}

// TestLowerRetention: all servers keep the longest retention, until no running server has it.
func TestLowerRetention(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, kind := range []string{threeNodes, "PostgreSQL", "MariaDB"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			m := newHistoryModel(t, kind)
			m.start(m.servers...)
			m.write("leaked", "secret")
			m.write("leaked", "")
			m.compact(m.write("other", "1"))
			m.check(m.servers...)
			time.Sleep(3 * time.Second) // the lower retention would drop these versions
			for _, x := range m.servers {
				m.awaitStatus(m.servers[0], "kept for 24 h", true)
				m.check(m.servers...)
				m.stop(x)
				x.flags = []string{"--history-retention=2s"}
				m.start(x)
			}
			for _, x := range m.servers {
				harness.Eventually(t, "the deleted object expires", func() bool {
					m.compact(m.write("other", "2"))
					return !strings.Contains(m.keelson("log", "cm", "-n", "shop", "--endpoints", x.endpoint), "leaked")
				})
			}
			m.awaitStatus(m.servers[0], "kept for 2 s", true)
		})
	}
}

// TestNewNodeWithLowerRetention: a node that has never had the longer retention adopts it.
func TestNewNodeWithLowerRetention(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	m := newHistoryModel(t, threeNodes)
	m.start(m.servers...)
	m.write("key", "1")
	m.compact(m.write("key", "2"))
	m.check(m.servers...)
	fresh := m.servers[2]
	fresh.flags = []string{"--history-retention=1s"}
	m.replace(fresh)
	harness.Eventually(t, "it adopts the retention", func() bool { return strings.Contains(string(fresh.Log()), "the longest retention") })
	m.compact(m.write("key", "3"))
	m.check(fresh)
}
