package cluster

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// TestReleasedLazySync opens what the previous release leaves after kill -9: a marker, and a spill in shared memory.
func TestReleasedLazySync(t *testing.T) {
	t.Parallel()
	const lease = "/registry/leases/kube-system/scheduler"
	for name, powerCut := range map[string]bool{"kill": false, "power cut": true} {
		t.Run(name, func(t *testing.T) {
			s := harness.StartProgram(t, harness.Keelson, harness.PreviousBinary(t), "--datastore", "sqlite", "--lazy-sync=10m")
			c := faults.NewClient(t, s.Endpoint)
			last := etcdtest.PutSome(t, c, "/registry/configmaps/default/a", lease)
			s.Kill()
			marker, err := os.ReadFile(filepath.Join(s.Dir, "data", "keelson.db-lazy"))
			testaid.Must(t, err)
			sum := sha256.Sum256(marker)
			spill := fmt.Sprintf("/dev/shm/keelson-%x", sum[:16])
			if bytes.Contains(s.Log(), []byte("cannot use /dev/shm")) {
				t.Skip("this container has no shared memory that outlives it")
			}
			if powerCut {
				testaid.Must(t, os.Remove(spill))
			}

			s.Program = harness.KeelsonBinary(t)
			s.Restart()
			got, err := faults.Get(t, c, "/registry/", clientv3.WithPrefix(), clientv3.WithKeysOnly())
			testaid.Must(t, err)
			if powerCut && (got.Count != 1 || got.Header.Revision <= last) {
				t.Errorf("want the ordinary write alone, and a revision above %d: %v", last, got)
			}
			if !powerCut && (got.Count != 2 || got.Header.Revision != last) {
				t.Errorf("want both writes, and revision %d: %v", last, got)
			}
			testaid.Must(t, s.Stop())
		})
	}
}

// TestReleasedProtection: a server learns which settings the previous release has recorded for the data.
func TestReleasedProtection(t *testing.T) {
	t.Parallel()
	released := harness.PreviousBinary(t)
	for _, name := range []string{"PostgreSQL", "MariaDB"} {
		t.Run(name, func(t *testing.T) {
			url := datastores[name](t)
			protected := harness.StartProgram(t, harness.Keelson, released, "--name=a", "--datastore", url, "--snapshot-schedule=@daily", "--snapshot-dir="+harness.TempDir(t))
			s := harness.StartProgram(t, harness.Keelson, released, "--name=b", "--datastore", url)
			awaitMissingSchedule(t, s)
			protected.Kill()
			s.Program = harness.KeelsonBinary(t)
			s.Restart()
			awaitMissingSchedule(t, s)
		})
	}
	t.Run("cluster", func(t *testing.T) {
		programs := []string{wrap(t, "KEELSON_SNAPSHOT_SCHEDULE=@daily", released), released, released}
		c := startClusterOf(t, 3, func(i int) string { return programs[i] })
		s := c.nodes[1].Server
		awaitMissingSchedule(t, s)
		c.nodes[0].Kill()
		s.Program = harness.KeelsonBinary(t)
		s.Restart()
		awaitMissingSchedule(t, s)
	})
}

// TestReleasedSnapshots: each version restores the other's snapshots at startup.
func TestReleasedSnapshots(t *testing.T) {
	t.Parallel()
	current, released, dir := harness.KeelsonBinary(t), harness.PreviousBinary(t), harness.TempDir(t)
	s := harness.StartProgram(t, harness.Keelson, released, "--datastore", "sqlite", "--snapshot-schedule=@every 1s", "--snapshot-dir="+dir, "--restore-if-empty")
	c := faults.NewClient(t, s.Endpoint)
	for i, next := range []string{current, released, current} {
		revision := etcdtest.PutSome(t, c, fmt.Sprint("/", i))
		harness.Eventually(t, "a snapshot", func() bool {
			files, _ := filepath.Glob(fmt.Sprintf("%s/keelson-*-%d-*", dir, revision))
			return len(files) > 0
		})
		s.Kill()
		testaid.Must(t, os.RemoveAll(filepath.Join(s.Dir, "data")))
		s.Program = next
		s.Restart()
		if got, err := faults.Get(t, c, "/", clientv3.WithPrefix()); err != nil || got.Count != int64(i+1) {
			t.Fatalf("after loss %d: %v, %v", i+1, got, err)
		}
	}
}

// runProgram runs a command of the server's current version.
func runProgram(t *testing.T, s *harness.Server, args ...string) {
	t.Helper()
	if out, err := exec.Command(s.Program, args...).CombinedOutput(); err != nil {
		t.Fatalf("keelson %s: %v\n%s", args, err, out)
	}
}

// TestReleasedPurgeAndGap opens a history that the previous release has purged, and then continued across a restore.
// The checkout's restore of a snapshot with the purged value shows that it still understands the purge record.
func TestReleasedPurgeAndGap(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, datastore := range datastores {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			released, url, dir := harness.PreviousBinary(t), datastore(t), harness.TempDir(t)
			s := harness.StartProgram(t, harness.Keelson, released, "--datastore", url, "--history-retention=1h")
			c, from := faults.NewClient(t, s.Endpoint), "--from="+s.Endpoint
			restore := func(file string) {
				testaid.Must(t, s.Stop())
				runProgram(t, s, "restore", dir+file, "--yes", "--datastore="+url, "--data-dir="+s.Dir+"/data")
				s.Restart()
			}
			l := writeLeak(t, c)
			runProgram(t, s, "snapshot", "save", dir+"/leaked.db", "--endpoints="+s.Endpoint)
			runProgram(t, s, "purge", "/secret", "--yes", from)
			last := putValue(t, c, "/other", "before the gap")
			runProgram(t, s, "snapshot", "save", dir+"/purged.db", "--endpoints="+s.Endpoint)
			restore("/purged.db")

			for _, s.Program = range []string{harness.KeelsonBinary(t), released, harness.KeelsonBinary(t)} {
				_, err := c.Compact(t.Context(), putValue(t, c, "/other", "after the gap"), clientv3.WithCompactPhysical())
				testaid.Must(t, err)
				testaid.Must(t, s.Stop())
				s.Restart()
				l.gone(t, s)
				says(t, 0, "log /other "+from, "gap: ")
				says(t, 0, fmt.Sprintf("get /other --revision=%d %s", last, from), "before the gap")
				says(t, 1, fmt.Sprintf("get /other --revision=%d %s", last+9, from), "for the state before the gap")
			}
			restore("/leaked.db")
			says(t, 1, fmt.Sprintf("get /secret --revision=%d %s", l.revisions[2], from), "/secret is left out")
		})
	}
}

// TestReleasedBaseline: the previous release starts on old data while its snapshots are unreadable, and writes beyond
// their revision. Only the baseline that it has stored tells the checkout of the rollback.
func TestReleasedBaseline(t *testing.T) {
	t.Parallel()
	dir := harness.TempDir(t)
	snapshots := dir + "/snapshots"
	testaid.Must(t, os.Mkdir(snapshots, 0o700))
	s := harness.StartProgram(t, harness.Keelson, harness.PreviousBinary(t),
		"--datastore", "sqlite", "--snapshot-schedule=@every 1s", "--snapshot-dir="+snapshots)
	c, data := faults.NewClient(t, s.Endpoint), s.Dir+"/data"
	saveAndStop := func() {
		revision := putValue(t, c, "/key", "saved")
		harness.Eventually(t, "a snapshot", func() bool {
			files, _ := filepath.Glob(fmt.Sprintf("%s/keelson-*-%d-*.db", snapshots, revision))
			return len(files) > 0
		})
		testaid.Must(t, s.Stop())
	}
	saveAndStop()
	testaid.Must(t, os.CopyFS(dir+"/old", os.DirFS(data)))
	s.Restart()
	saveAndStop()

	testaid.Must(t, os.RemoveAll(data))
	testaid.Must(t, os.Rename(dir+"/old", data))
	testaid.Must(t, os.Rename(snapshots, dir+"/away"))
	testaid.Must(t, os.WriteFile(snapshots, nil, 0o600))
	s.Restart()
	for range 10 {
		putValue(t, c, "/key", "diverged")
	}
	s.Kill()
	testaid.Must(t, os.Remove(snapshots))
	testaid.Must(t, os.Rename(dir+"/away", snapshots))
	s.Program = harness.KeelsonBinary(t)
	s.Restart()
	harness.Eventually(t, "status reports the rollback", func() bool {
		out, _ := exec.Command(s.Program, "status", "--endpoints="+s.Endpoint).Output() // it reports a problem
		return bytes.Contains(out, []byte("rolled back"))
	})
}
