package cluster

import (
	"archive/zip"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clustertest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// These tests open what earlier builds have stored. testdata/README.md says how each fixture was made.

// keepHistory is the retention with which the fixtures were written, so that they do not expire.
const keepHistory = "--history-retention=876000h"

// fixture is a server of the checkout whose directory has the files of an archive in testdata. It is not started yet.
type fixture struct {
	*harness.Server
	url string // of the datastore
}

func unpack(t *testing.T, name, dir string) {
	t.Helper()
	archive, err := zip.OpenReader(filepath.Join("testdata", name+".zip"))
	testaid.Must(t, err)
	defer archive.Close()
	testaid.Must(t, os.CopyFS(dir, archive))
}

// openFixture unpacks an archive, and loads its dump into a new database if it has one. The lessor's claim moves into
// the past, so that the result does not depend on today's date. In args, ./ stands for the archive's directory.
func openFixture(t *testing.T, name string, args ...string) fixture {
	t.Helper()
	f := fixture{Server: harness.NewServer(t, harness.Keelson, harness.KeelsonBinary(t), "--datastore", "sqlite"), url: "sqlite"}
	unpack(t, name, f.Dir)
	if dump, err := os.ReadFile(f.Dir + "/postgres.sql"); err == nil {
		db := harness.StartPostgres(t)
		_, err = db.Query(string(dump) + "UPDATE keelson.lessor SET until = '2020-01-01';")
		testaid.Must(t, err)
		f.url = db.URL("keelson")
	}
	if dump, err := os.ReadFile(f.Dir + "/mariadb.sql"); err == nil {
		db := harness.StartMySQL(t)
		_, err = db.Query(string(dump) + "UPDATE keelson_lessor SET until = '2020-01-01';")
		testaid.Must(t, err)
		f.url = db.URL("keelson")
	}
	f.AddArgs("--datastore", f.url)
	for _, arg := range args {
		f.AddArgs(strings.Replace(arg, "=./", "="+f.Dir+"/", 1))
	}
	return f
}

func (f fixture) restore(t *testing.T, snapshot string) {
	t.Helper()
	runProgram(t, f.Server, "restore", f.Dir+"/"+snapshot, "--yes", "--datastore="+f.url, "--data-dir="+f.Dir+"/data")
}

// eachFixture runs a test for each archive of any build whose name matches pattern.
func eachFixture(t *testing.T, pattern string, test func(t *testing.T, name string)) {
	t.Helper()
	paths, err := filepath.Glob("testdata/*/" + pattern + ".zip")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no fixture matches %s: %v", pattern, err)
	}
	for _, path := range paths {
		name := strings.TrimSuffix(strings.TrimPrefix(path, "testdata/"), ".zip")
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, name)
		})
	}
}

func awaitMissingSchedule(t *testing.T, s *harness.Server) {
	t.Helper()
	harness.Eventually(t, "the server misses the schedule", func() bool {
		return strings.Contains(s.Metrics(), `keelson_protection_missing{setting="snapshot-schedule"} 1`)
	})
}

// The values of /large. They are long enough for a cluster with a roster to compress their Raft entries.
var olderLarge, newerLarge = strings.Repeat("large-0,", 1000), strings.Repeat("large-1,", 1000)

// wantStoredKeys checks the keys and the lease that the standard writes of testdata/README.md have left. Revision 0 is the newest.
func wantStoredKeys(t *testing.T, c *clientv3.Client, revision int64) {
	t.Helper()
	want := []*mvccpb.KeyValue{
		{Key: []byte("/key"), Value: []byte("value-2"), CreateRevision: 2, ModRevision: 4, Version: 3, Lease: 7},
		{Key: []byte("/large"), Value: []byte(newerLarge), CreateRevision: 5, ModRevision: 7, Version: 2},
	}
	if revision == 6 {
		want[1].Value, want[1].ModRevision, want[1].Version = []byte(olderLarge), 5, 1
	}
	got, err := faults.Get(t, c, "/", clientv3.WithRange("/registry"), clientv3.WithRev(revision))
	testaid.Must(t, err)
	if fmt.Sprint(got.Kvs) != fmt.Sprint(want) {
		t.Errorf("at revision %d, the keys are\n%.99v\nwant\n%.99v", revision, got.Kvs, want)
	}
	const century = 876000 * 60 * 60
	faults.Retry(t, "reading the lease", func(ctx context.Context) error {
		lease, err := c.TimeToLive(ctx, 7, clientv3.WithAttachedKeys())
		if err == nil && (lease.GrantedTTL != century || lease.TTL <= 0 || fmt.Sprintf("%s", lease.Keys) != "[/key]") {
			t.Errorf("the lease is %+v", lease)
		}
		return err
	})
}

// wantStoredHistory checks the versions that the standard writes have replaced or deleted.
func wantStoredHistory(t *testing.T, from string) {
	t.Helper()
	says(t, 0, "get /key --revision=2 --from="+from, "value-0")
	says(t, 0, "get /key --revision=3 --from="+from, "value-1")
	says(t, 0, "get /gone --revision=5 --from="+from, "deleted")
	says(t, 0, "get /large --revision=5 --from="+from, olderLarge)
}

// wantStoredWrites checks all that a server has of the standard writes.
func wantStoredWrites(t *testing.T, endpoint string) {
	t.Helper()
	c := faults.NewClient(t, endpoint)
	wantStoredKeys(t, c, 0)
	wantStoredKeys(t, c, 6)
	if _, err := c.Get(t.Context(), "/key", clientv3.WithRev(5)); !errors.Is(err, rpctypes.ErrCompacted) {
		t.Errorf("a read below the compaction: %v", err)
	}
	wantStoredHistory(t, endpoint)
}

// TestStoredData opens keys, a lease, users, the record of a login, a history and a continuous backup. It also purges that history.
func TestStoredData(t *testing.T) {
	t.Parallel()
	eachFixture(t, "store-*", func(t *testing.T, name string) {
		f := openFixture(t, name, keepHistory, "--continuous-backup=none") // or the purge reports the backup that the data has had
		runProgram(t, f.Server, "check", "--datastore="+f.url, "--data-dir="+f.Dir+"/data")
		f.Restart()
		c := etcdtest.Connect(t, clientv3.Config{Endpoints: []string{f.Endpoint}, Username: "root", Password: "secret"})
		got, err := faults.Get(t, c, "/key")
		testaid.Must(t, err)
		if kvs := got.Kvs; len(kvs) != 1 || string(kvs[0].Value) != "value-2" || kvs[0].ModRevision != 4 || kvs[0].Lease == 0 {
			t.Fatalf("got %v", got)
		}
		_, err = c.KeepAliveOnce(t.Context(), clientv3.LeaseID(got.Kvs[0].Lease))
		testaid.Must(t, err)
		_, err = c.AuthDisable(t.Context())
		testaid.Must(t, err)
		for _, from := range []string{f.Endpoint, f.Dir + "/backup"} {
			says(t, 0, "get /key --revision=2 --from="+from, "value-0")
		}
		if !strings.HasPrefix(name, "49be52a4/") { // it has only /key
			wantStoredWrites(t, f.Endpoint)
			if next := putValue(t, c, "/next", ""); next != 8 {
				t.Errorf("the next write has revision %d, want 8", next)
			}
		}
		says(t, 0, "purge /key --yes --from="+f.Endpoint, "2 past versions", "Purged.")

		restored := harness.StartServer(t, harness.Keelson,
			"--datastore", "sqlite", "--continuous-backup="+f.Dir+"/backup", "--restore-if-empty", "--restore-origin=any")
		says(t, 0, "get /key --user=root:secret --dial-timeout=1m --from="+restored.Endpoint, "value-2")
	})
}

// TestStoredBackups: an empty server restores its own backups from either location. Only the lineage records say that they are its own,
// and that the newest snapshot belongs to another machine.
func TestStoredBackups(t *testing.T) {
	t.Parallel()
	eachFixture(t, "backups", func(t *testing.T, name string) {
		for location, args := range map[string][]string{
			"snapshots": {"--snapshot-schedule=@yearly", "--snapshot-dir=./snapshots"},
			"backup":    {"--continuous-backup=./backup"},
		} {
			t.Run(location, func(t *testing.T) {
				f := openFixture(t, name, args...)
				f.AddArgs(keepHistory, "--restore-if-empty", "--restore-origin=own", "--machine-name=edge-1")
				if location == "backup" {
					wantStoredHistory(t, f.Dir+"/backup")
				}
				f.Restart()
				wantStoredKeys(t, faults.NewClient(t, f.Endpoint), 0)
			})
		}
	})
}

// storedWitness is the directory witness in the nodes' working directory. The Raft log has this path, which must be absolute.
const storedWitness = "--witness=/proc/self/cwd/witness"

// TestStoredPair starts two nodes from their token, their Raft logs and their witness's record, which says that b ran alone.
func TestStoredPair(t *testing.T) {
	t.Parallel()
	eachFixture(t, "pair", testStoredPair)
}

func testStoredPair(t *testing.T, name string) {
	nodes := storedPair(t, name, storedWitness)
	started := make(chan error, 1)
	go func() { started <- nodes[0].TryRestart() }()
	harness.Eventually(t, "the outdated node waits", func() bool {
		out, _ := exec.Command(harness.KeelsonBinary(t), "status", "--endpoints="+nodes[0].Endpoint).Output() // it reports a problem
		return strings.Contains(string(out), "b ran alone last")
	})
	nodes[1].Restart()
	testaid.Must(t, <-started)
	says(t, 0, "get /alone --from="+nodes[0].Endpoint, "written by b")
}

// storedNodes unpacks an archive, and prepares these nodes. They run in its directory, because their stored peer URLs are relative to it.
func storedNodes(t *testing.T, archive string, names []string, args ...string) (nodes []*harness.Server) {
	dir := harness.TempDir(t)
	unpack(t, archive, dir)
	program := wrap(t, "-C "+dir, harness.KeelsonBinary(t))
	for _, name := range names {
		url := "unixs://" + name + ":2380"
		s := harness.NewServer(t, harness.Keelson, program, "--datastore", "sqlite", "--name="+name, "--data-dir="+name,
			"--listen-peer-urls="+url, "--initial-advertise-peer-urls="+url, "--token-file=token")
		s.AddArgs(args...)
		nodes = append(nodes, s)
	}
	return nodes
}

func storedPair(t *testing.T, archive string, args ...string) []*harness.Server {
	return storedNodes(t, archive, []string{"a", "b"}, append(args, "--initial-cluster=a=unixs://a:2380,b=unixs://b:2380")...)
}

// TestStoredLazySync opens the marker and the spill of a killed server. Only the spill has the write at revision 3.
func TestStoredLazySync(t *testing.T) {
	t.Parallel()
	eachFixture(t, "lazy-sync", testStoredLazySync)
}

func testStoredLazySync(t *testing.T, name string) {
	t.Run("kill", func(t *testing.T) {
		f := openFixture(t, name)
		f.installSpill(t)
		f.Restart()
		got, err := faults.Get(t, faults.NewClient(t, f.Endpoint), "/registry/", clientv3.WithPrefix())
		if err != nil || got.Count != 2 || got.Header.Revision != 3 {
			t.Errorf("want both writes, and revision 3: %v, %v", got, err)
		}
	})
	t.Run("power cut", func(t *testing.T) {
		f := openFixture(t, name)
		f.Restart()
		got, err := faults.Get(t, faults.NewClient(t, f.Endpoint), "/registry/", clientv3.WithPrefix())
		if err != nil || got.Count != 1 || got.Header.Revision <= 3 {
			t.Errorf("want the ordinary write alone, and a revision above 3: %v, %v", got, err)
		}
	})
}

// installSpill puts the spill into shared memory. Its header and the marker identify the data directory by its inode, so
// those bytes change. Otherwise the directory would count as a copy.
func (f fixture) installSpill(t *testing.T) {
	const homeAt, homeSize, headerSize = 8, 16, 64
	var dir syscall.Stat_t
	testaid.Must(t, syscall.Stat(f.Dir+"/data", &dir))
	home := sha256.Sum256(fmt.Append(nil, dir.Dev, dir.Ino))
	rehome := func(path string) []byte {
		content, err := os.ReadFile(path)
		testaid.Must(t, err)
		copy(content[homeAt:], home[:homeSize])
		return content
	}
	marker := rehome(f.Dir + "/data/keelson.db-lazy")
	testaid.Must(t, os.WriteFile(f.Dir+"/data/keelson.db-lazy", marker, 0o600))
	name := sha256.Sum256(marker[:headerSize])
	path := fmt.Sprintf("/dev/shm/keelson-%x", name[:16])
	testaid.Must(t, os.WriteFile(path, rehome(f.Dir+"/spill"), 0o600))
	t.Cleanup(func() { _ = os.Remove(path) }) // the server has usually removed it
}

// TestStoredProtection: the records say that another server had a schedule. No running server has one.
func TestStoredProtection(t *testing.T) {
	t.Parallel()
	eachFixture(t, "protection-*", func(t *testing.T, name string) {
		f := openFixture(t, name)
		f.Restart()
		awaitMissingSchedule(t, f.Server)
	})
	eachFixture(t, "cluster", func(t *testing.T, name string) {
		nodes := storedPair(t, name)
		clustertest.Start(nodes...)
		awaitMissingSchedule(t, nodes[1])
		says(t, 0, "get /key --from="+nodes[1].Endpoint, "replicated")
	})
}

// TestStoredSnapshot: a server that restores only its own backups recognizes a snapshot without an origin by its owner marker.
func TestStoredSnapshot(t *testing.T) {
	t.Parallel()
	f := openFixture(t, "44e60f4a/snapshots",
		"--snapshot-schedule=@yearly", "--snapshot-dir=./snapshots", "--restore-if-empty", "--restore-origin=own")
	owner := func(dataDir string) string { return fmt.Sprintf("%.8x", sha256.Sum256([]byte("default\x00"+dataDir))) }
	stored := owner("/tmp/edge-1")
	markers, _ := filepath.Glob(f.Dir + "/snapshots/.keelson-*.owner-" + stored) // the pattern is valid
	if len(markers) != 1 {
		t.Fatalf("the owner markers are %q", markers)
	}
	testaid.Must(t, os.Rename(markers[0], strings.TrimSuffix(markers[0], stored)+owner(f.Dir+"/data")))
	f.Restart()
	says(t, 0, "get /key --from="+f.Endpoint, "saved")
}

// TestStoredPurgeAndGap opens a history that was purged, and then continued across a restore. The restore of a snapshot with the
// purged value shows that the purge's record is still understood.
func TestStoredPurgeAndGap(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	eachFixture(t, "purge-*", func(t *testing.T, name string) {
		f := openFixture(t, name, keepHistory)
		f.Restart()
		from := " --from=" + f.Endpoint
		says(t, 1, "get /secret --revision=3"+from, "/secret is left out")
		says(t, 0, "get /secret"+from, "rotated")
		says(t, 0, "get /other --revision=2"+from, "kept")
		says(t, 0, "log /other"+from, "gap: ")
		says(t, 0, "get /other --revision=7"+from, "before the gap")
		says(t, 1, "get /other --revision=100"+from, "for the state before the gap")

		testaid.Must(t, f.Stop())
		f.restore(t, "leaked.db")
		f.Restart()
		says(t, 1, "get /secret --revision=3"+from, "/secret is left out")
	})
}

// TestStoredBaseline: the data was rolled back, and has since passed the revision of its snapshots. Only the baseline shows that.
func TestStoredBaseline(t *testing.T) {
	t.Parallel()
	eachFixture(t, "baseline", func(t *testing.T, name string) {
		f := openFixture(t, name, "--snapshot-schedule=@yearly", "--snapshot-dir=./snapshots", "--machine-name=edge-1")
		f.Restart()
		harness.Eventually(t, "status reports the rollback", func() bool {
			out, _ := exec.Command(f.Program, "status", "--endpoints="+f.Endpoint).Output() // it reports a problem
			return bytes.Contains(out, []byte("rolled back"))
		})
	})
}

// TestStoredLedger restores a snapshot with a purged value. The purge's key is gone, so only the ledger beside the data, or
// beside the backups, still has the purge.
func TestStoredLedger(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	eachFixture(t, "ledger-*", func(t *testing.T, name string) {
		f := openFixture(t, name, keepHistory)
		if strings.HasSuffix(name, "backups") {
			f.AddArgs("--snapshot-schedule=@yearly", "--snapshot-dir="+f.Dir+"/snapshots")
		}
		f.restore(t, "leaked.db")
		f.Restart()
		harness.Eventually(t, "the value is purged again", func() bool {
			out, _ := exec.Command(f.Program, "get", "/secret", "--revision=2", "--from="+f.Endpoint).CombinedOutput()
			return strings.Contains(string(out), "/secret is left out")
		})
	})
}
