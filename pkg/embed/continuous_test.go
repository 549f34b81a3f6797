package embed

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
)

// awaitShipped waits until the backup in dir can restore a revision, and returns its timelines.
func awaitShipped(t *testing.T, dir string, revision int64) (timelines []continuous.Timeline) {
	t.Helper()
	testaid.Eventually(t, fmt.Sprint("revision ", revision, " is shipped"), func() bool {
		b, err := continuous.Open(t.Context(), objstore.Directory(dir), agekey.Keys{})
		if err == nil {
			timelines, err = b.Timelines(t.Context())
		}
		last := len(timelines) - 1
		return err == nil && len(timelines[last].FullCopies) > 0 && timelines[last].Newest.Revision >= revision
	})
	return timelines
}

func expectKeys(t *testing.T, c *clientv3.Client, above int64, want ...string) {
	t.Helper()
	resp, err := c.Get(timeout(t), "", clientv3.WithFromKey())
	noError(t, err)
	var got []string
	for _, kv := range resp.Kvs {
		got = append(got, string(kv.Key))
	}
	if fmt.Sprint(got) != fmt.Sprint(want) || resp.Header.Revision <= above {
		t.Fatalf("keys %q at revision %d, want %q above %d", got, resp.Header.Revision, want, above)
	}
}

// The data moves from SQLite to each datastore and back, through one backup.
func TestRestoreIfEmpty(t *testing.T) {
	t.Parallel()
	onEachSQLStore(t, func(t *testing.T, db *sqlStore) {
		settings := BackupConfig{Continuous: t.TempDir(), ContinuousInterval: 20 * time.Millisecond, RestoreIfEmpty: true}
		first, _ := start(t, Config{Backup: settings})
		c := clientOf(t, first)
		lease, err := c.Grant(timeout(t), 3600)
		noError(t, err)
		_, err = c.UserAddWithOptions(timeout(t), "alice", "", &clientv3.UserAddOptions{NoPassword: true})
		noError(t, err)
		revision := putSome(t, c, "/registry/leases/a")
		noError(t, first.Close())

		db.cfg.Backup = settings
		second, _ := start(t, db.cfg)
		c = clientOf(t, second)
		expectKeys(t, c, revision+1e9-1, "/registry/leases/a")
		awaitShipped(t, settings.Continuous, putSome(t, c, "b"))
		revision = putSome(t, c, "c")
		awaitShipped(t, settings.Continuous, revision)
		noError(t, second.Close())

		third, _ := start(t, Config{Backup: settings})
		c = clientOf(t, third)
		expectKeys(t, c, revision, "/registry/leases/a", "b", "c")
		_, err = c.UserGet(timeout(t), "alice")
		noError(t, err)
		if ttl, err := c.TimeToLive(timeout(t), lease.ID); err != nil || ttl.GrantedTTL != 3600 {
			t.Errorf("the lease: %+v, %v", ttl, err)
		}
		if timelines := awaitShipped(t, settings.Continuous, putSome(t, c, "d")); len(timelines) != 3 {
			t.Errorf("timelines: %+v", timelines)
		}
	})
}

// The next leader ships what the previous one had not, on the same timeline.
func TestContinuousBackupOfCluster(t *testing.T) {
	t.Parallel()
	dir, place := shortDir(t), t.TempDir()
	var nodes []clusterNode
	for i := range 3 {
		cfg := nodeConfig(dir, i, ClusterStateNew, 0, 1, 2)
		cfg.Backup = BackupConfig{Continuous: place, ContinuousInterval: 20 * time.Millisecond}
		nodes = append(nodes, startNode(t, cfg))
	}
	leader, follower := leaderAmong(t, nodes)
	put := func(key string) (revision int64) {
		testaid.Eventually(t, "a put succeeds", func() bool {
			resp, err := follower.client.Put(timeout(t), key, "")
			if err == nil {
				revision = resp.Header.Revision
			}
			return err == nil
		})
		return revision
	}
	before := awaitShipped(t, place, put("a"))
	put("/registry/leases/a")
	leader.backend.set.backups.StopShipping() // as if it had crashed
	noError(t, leader.Close())
	revision := put("b")
	if after := awaitShipped(t, place, revision); after[len(after)-1].Number != before[len(before)-1].Number {
		t.Errorf("timelines before: %+v, after: %+v", before, after)
	}
	for _, node := range nodes { // after a takeover, the last one would wait for a majority to ship its rest
		noError(t, node.Close())
	}
	restored, _ := start(t, Config{Backup: BackupConfig{Continuous: place, RestoreIfEmpty: true}})
	expectKeys(t, clientOf(t, restored), revision, "/registry/leases/a", "a", "b")
}

// A restored node's own name is not that of its cluster, which ships.
func TestRestoredClusterTakesOverItsBackup(t *testing.T) {
	t.Parallel()
	dir, settings := shortDir(t), BackupConfig{Continuous: t.TempDir(), ContinuousInterval: 20 * time.Millisecond}
	s, _ := start(t, Config{Backup: settings})
	awaitShipped(t, settings.Continuous, putSome(t, clientOf(t, s), "a"))
	noError(t, s.Close())

	cfg := nodeConfig(dir, 0, ClusterStateNew, 0)
	cfg.Backup = settings
	cfg.Backup.RestoreIfEmpty = true
	node := startNode(t, cfg)
	var revision int64
	testaid.Eventually(t, "a put succeeds", func() bool {
		resp, err := node.client.Put(timeout(t), "b", "")
		if err == nil {
			revision = resp.Header.Revision
		}
		return err == nil
	})
	if timelines := awaitShipped(t, settings.Continuous, revision); len(timelines) != 2 {
		t.Errorf("timelines: %+v", timelines)
	}
}

// On a slow uplink, a restored server can stop before its first full copy is uploaded.
func TestRestoreIfEmptyBeforeFullCopy(t *testing.T) {
	t.Parallel()
	onEachSQLStore(t, func(t *testing.T, db *sqlStore) {
		dir := t.TempDir()
		db.cfg.Backup = BackupConfig{Continuous: dir, RestoreIfEmpty: true}
		first, _ := start(t, Config{Backup: db.cfg.Backup})
		awaitShipped(t, dir, 1)
		putSome(t, clientOf(t, first), "a")
		noError(t, first.Close())

		second, _ := start(t, db.cfg)
		revision := putSome(t, clientOf(t, second), "b")
		awaitShipped(t, dir, 1e9)
		noError(t, second.Close())
		copies, err := filepath.Glob(dir + "/t00000002-full-*")
		noError(t, err)
		for _, file := range copies {
			noError(t, os.Remove(file))
		}
		noError(t, os.WriteFile(dir+"/pending-00000002", nil, 0o600))

		third, _ := start(t, Config{Backup: db.cfg.Backup})
		expectKeys(t, clientOf(t, third), revision, "a", "b")
	})
}

func TestInstancesRestoreAtOnce(t *testing.T) {
	t.Parallel()
	onEachSQLStore(t, func(t *testing.T, db *sqlStore) {
		db.cfg.Backup = BackupConfig{Continuous: t.TempDir(), RestoreIfEmpty: true}
		first, _ := start(t, Config{Backup: db.cfg.Backup})
		awaitShipped(t, db.cfg.Backup.Continuous, putSome(t, clientOf(t, first), "a"))
		noError(t, first.Close())
		var starting sync.WaitGroup
		instances := 3
		if strings.HasSuffix(t.Name(), "sqlite") {
			instances = 1
		}
		for range instances {
			starting.Go(func() {
				t.Run("instance", func(t *testing.T) {
					s, _ := start(t, db.cfg)
					expectKeys(t, clientOf(t, s), 1e9, "a")
				})
			})
		}
		starting.Wait()
	})
}
