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

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
)

func expectKeys(t *testing.T, c *clientv3.Client, above int64, want ...string) {
	t.Helper()
	resp, err := c.Get(testaid.Context(t), "", clientv3.WithFromKey())
	testaid.Must(t, err)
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
		settings := BackupConfig{
			Continuous: t.TempDir(), ContinuousInterval: 20 * time.Millisecond, RestoreIfEmpty: true, RestoreOrigin: "any",
		}
		first, _ := start(t, onMachine("first", settings))
		c := clientOf(t, first)
		lease, err := c.Grant(testaid.Context(t), 3600)
		testaid.Must(t, err)
		_, err = c.UserAddWithOptions(testaid.Context(t), "alice", "", &clientv3.UserAddOptions{NoPassword: true})
		testaid.Must(t, err)
		revision := etcdtest.PutSome(t, c, "/registry/leases/a")
		testaid.Must(t, first.Close())

		db.cfg.Backup = settings
		second, _ := start(t, db.cfg)
		c = clientOf(t, second)
		expectKeys(t, c, revision+1e9-1, "/registry/leases/a")
		nodetest.AwaitShipped(t, settings.Continuous, etcdtest.PutSome(t, c, "b"))
		revision = etcdtest.PutSome(t, c, "c")
		nodetest.AwaitShipped(t, settings.Continuous, revision)
		testaid.Must(t, second.Close())

		third, _ := start(t, onMachine("third", settings))
		c = clientOf(t, third)
		expectKeys(t, c, revision, "/registry/leases/a", "b", "c")
		_, err = c.UserGet(testaid.Context(t), "alice")
		testaid.Must(t, err)
		if ttl, err := c.TimeToLive(testaid.Context(t), lease.ID); err != nil || ttl.GrantedTTL != 3600 {
			t.Errorf("the lease: %+v, %v", ttl, err)
		}
		if timelines := nodetest.AwaitShipped(t, settings.Continuous, etcdtest.PutSome(t, c, "d")); len(timelines) != 3 {
			t.Errorf("timelines: %+v", timelines)
		}
	})
}

// The next leader ships what the previous one had not, on the same timeline.
func TestContinuousBackupOfCluster(t *testing.T) {
	t.Parallel()
	dir, place := testaid.ShortDir(t), t.TempDir()
	nodes := startNodes(t, Fixture.Configs(dir, 3, func(cfg *Config) {
		cfg.Backup = BackupConfig{Continuous: place, ContinuousInterval: 20 * time.Millisecond}
	})...)
	leader, follower := leaderAmong(t, nodes)
	put := func(key string) (revision int64) {
		testaid.Eventually(t, "a put succeeds", func() bool {
			resp, err := follower.client.Put(testaid.Context(t), key, "")
			if err == nil {
				revision = resp.Header.Revision
			}
			return err == nil
		})
		return revision
	}
	before := nodetest.AwaitShipped(t, place, put("a"))
	put("/registry/leases/a")
	leader.backend.set.backups.StopShipping() // as if it had crashed
	testaid.Must(t, leader.Close())
	revision := put("b")
	if after := nodetest.AwaitShipped(t, place, revision); after[len(after)-1].Number != before[len(before)-1].Number {
		t.Errorf("timelines before: %+v, after: %+v", before, after)
	}
	for _, node := range nodes { // after a takeover, the last one would wait for a majority to ship its rest
		testaid.Must(t, node.Close())
	}
	restored, _ := start(t, onMachine("replacement", BackupConfig{Continuous: place, RestoreIfEmpty: true, RestoreOrigin: "any"}))
	expectKeys(t, clientOf(t, restored), revision, "/registry/leases/a", "a", "b")
}

// A restored node's own name is not that of its cluster, which ships.
func TestRestoredClusterTakesOverItsBackup(t *testing.T) {
	t.Parallel()
	dir, settings := testaid.ShortDir(t), BackupConfig{Continuous: t.TempDir(), ContinuousInterval: 20 * time.Millisecond}
	s, _ := start(t, onMachine("single", settings))
	nodetest.AwaitShipped(t, settings.Continuous, etcdtest.PutSome(t, clientOf(t, s), "a"))
	testaid.Must(t, s.Close())

	cfg := Fixture.Config(dir, 0, 0)
	cfg.Backup = settings
	cfg.Backup.RestoreIfEmpty, cfg.Backup.RestoreOrigin = true, "any"
	node := startNode(t, cfg)
	var revision int64
	testaid.Eventually(t, "a put succeeds", func() bool {
		resp, err := node.client.Put(testaid.Context(t), "b", "")
		if err == nil {
			revision = resp.Header.Revision
		}
		return err == nil
	})
	if timelines := nodetest.AwaitShipped(t, settings.Continuous, revision); len(timelines) != 2 {
		t.Errorf("timelines: %+v", timelines)
	}
}

// On a slow uplink, a restored server can stop before its first full copy is uploaded.
func TestRestoreIfEmptyBeforeFullCopy(t *testing.T) {
	t.Parallel()
	onEachSQLStore(t, func(t *testing.T, db *sqlStore) {
		dir := t.TempDir()
		db.cfg.Backup = BackupConfig{Continuous: dir, RestoreIfEmpty: true, RestoreOrigin: "any"}
		first, _ := start(t, onMachine("first", db.cfg.Backup))
		nodetest.AwaitShipped(t, dir, 1)
		etcdtest.PutSome(t, clientOf(t, first), "a")
		testaid.Must(t, first.Close())

		second, _ := start(t, db.cfg)
		revision := etcdtest.PutSome(t, clientOf(t, second), "b")
		nodetest.AwaitShipped(t, dir, 1e9)
		testaid.Must(t, second.Close())
		copies, err := filepath.Glob(dir + "/t00000002-full-*")
		testaid.Must(t, err)
		for _, file := range copies {
			testaid.Must(t, os.Remove(file))
		}
		testaid.Must(t, os.WriteFile(dir+"/pending-00000002", nil, 0o600))

		third, _ := start(t, onMachine("third", db.cfg.Backup))
		expectKeys(t, clientOf(t, third), revision, "a", "b")
	})
}

func TestInstancesRestoreAtOnce(t *testing.T) {
	t.Parallel()
	onEachSQLStore(t, func(t *testing.T, db *sqlStore) {
		db.cfg.Backup = BackupConfig{Continuous: t.TempDir(), RestoreIfEmpty: true, RestoreOrigin: "any"}
		first, _ := start(t, onMachine("first", db.cfg.Backup))
		nodetest.AwaitShipped(t, db.cfg.Backup.Continuous, etcdtest.PutSome(t, clientOf(t, first), "a"))
		testaid.Must(t, first.Close())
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

// onMachine returns the settings of a server on another machine than the test's.
func onMachine(name string, backups BackupConfig) Config {
	backups.MachineName = name
	return Config{Backup: backups}
}
