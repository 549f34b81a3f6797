package cluster

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// withLazySync is the first release with --lazy-sync and shared protection settings.
const withLazySync = "44e60f4a779d2cf558b5b67dfb94c13cecda1ce5"

// TestReleasedLazySync opens what that release leaves after kill -9: a marker, and a spill in shared memory.
func TestReleasedLazySync(t *testing.T) {
	t.Parallel()
	const lease = "/registry/leases/kube-system/scheduler"
	for name, powerCut := range map[string]bool{"kill": false, "power cut": true} {
		t.Run(name, func(t *testing.T) {
			s := harness.StartProgram(t, harness.Keelson, harness.ReleasedBinary(t, withLazySync), "--datastore", "sqlite", "--lazy-sync=10m")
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

// TestReleasedProtection: a server learns which settings that release has recorded for the data.
func TestReleasedProtection(t *testing.T) {
	t.Parallel()
	released := harness.ReleasedBinary(t, withLazySync)
	warns := func(t *testing.T, s *harness.Server) {
		harness.Eventually(t, "the server misses the schedule", func() bool {
			_, metrics, _ := s.Get(t.Context(), "/metrics")
			return strings.Contains(metrics, `keelson_protection_missing{setting="snapshot-schedule"} 1`)
		})
	}
	for _, name := range []string{"PostgreSQL", "MariaDB"} {
		t.Run(name, func(t *testing.T) {
			url := datastores[name](t)
			protected := harness.StartProgram(t, harness.Keelson, released, "--name=a", "--datastore", url, "--snapshot-schedule=@daily", "--snapshot-dir="+harness.TempDir(t))
			s := harness.StartProgram(t, harness.Keelson, released, "--name=b", "--datastore", url)
			warns(t, s)
			protected.Kill()
			s.Program = harness.KeelsonBinary(t)
			s.Restart()
			warns(t, s)
		})
	}
	t.Run("cluster", func(t *testing.T) {
		programs := []string{wrap(t, "KEELSON_SNAPSHOT_SCHEDULE=@daily", released), released, released}
		c := startClusterOf(t, 3, func(i int) string { return programs[i] })
		s := c.nodes[1].Server
		warns(t, s)
		c.nodes[0].Kill()
		s.Program = harness.KeelsonBinary(t)
		s.Restart()
		warns(t, s)
	})
}

// TestReleasedSnapshots: that release records no origin. Each version restores the other's snapshots at startup.
func TestReleasedSnapshots(t *testing.T) {
	t.Parallel()
	released, dir := harness.ReleasedBinary(t, withLazySync), harness.TempDir(t)
	current := wrap(t, "KEELSON_RESTORE_ORIGIN=own", harness.KeelsonBinary(t))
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
