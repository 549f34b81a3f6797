package embed

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/history/historytest"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
)

// After a power cut, a server without the flag starts unaided, makes clients list again, and
// continues the history and the backup.
func TestLazySyncPowerCut(t *testing.T) {
	t.Parallel()
	cfg := Config{
		DataDir: testaid.ShortDir(t), ListenClientURLs: []string{"unix://" + testaid.ShortDir(t) + "/k.sock"}, LazySync: time.Hour, HistoryRetention: time.Hour,
		Backup: BackupConfig{Continuous: t.TempDir(), ContinuousInterval: 20 * time.Millisecond, ContinuousLazyInterval: 20 * time.Millisecond},
	}
	s, _ := start(t, cfg)
	c := clientOf(t, s)
	etcdtest.PutSome(t, c, "a")
	nodetest.AwaitShipped(t, cfg.Backup.Continuous, etcdtest.PutSome(t, c, "a"))
	_, err := c.Compact(testaid.Context(t), 3, clientv3.WithCompactPhysical())
	testaid.Must(t, err)
	nodetest.AwaitShipped(t, cfg.Backup.Continuous, etcdtest.PutSome(t, c, "/registry/events/shipped"))
	s.backend.set.backups.StopShipping()
	seen := etcdtest.PutSome(t, c, "/registry/events/lost")

	cut := testaid.ShortDir(t)
	testaid.Must(t, os.CopyFS(cut, os.DirFS(cfg.DataDir)))
	testaid.Must(t, os.Remove(filepath.Join(cut, layout.Lazy)))
	testaid.Must(t, s.Close())
	testaid.Must(t, errors.Join(os.RemoveAll(cfg.DataDir), os.CopyFS(cfg.DataDir, os.DirFS(cut))))

	cfg.LazySync = 0
	s, _ = start(t, cfg)
	c = clientOf(t, s)
	expectKeys(t, c, bump.Lazy, "/registry/events/shipped", "a")
	if resp := <-c.Watch(testaid.Context(t), "a", clientv3.WithRev(seen+1)); !errors.Is(resp.Err(), rpctypes.ErrCompacted) {
		t.Errorf("a watch from before the power cut: %v", resp.Err())
	}
	data := s.backend.newest().store
	testaid.Must(t, data.Deleted(testaid.Context(t), bump.Lazy))
	past, err := historytest.Read(testaid.Context(t), data)
	if err != nil || !slices.ContainsFunc(past.Versions, func(v *historypb.Version) bool { return v.ModRevision == 2 }) {
		t.Errorf("the history has lost revision 2: %v, %v", past.Versions, err)
	}
	revision := etcdtest.PutSome(t, c, "b")
	nodetest.AwaitShipped(t, cfg.Backup.Continuous, revision)
	testaid.Must(t, s.Close())
	s, _ = start(t, onMachine("replacement", BackupConfig{Continuous: cfg.Backup.Continuous, RestoreIfEmpty: true, RestoreOrigin: "any"}))
	expectKeys(t, clientOf(t, s), revision, "/registry/events/shipped", "a", "b")
}

// A server that has moved to another kind of datastore may still have the settings of the earlier kind.
func TestSettingsOfAnotherDatastore(t *testing.T) {
	t.Parallel()
	tuned := ClusterConfig{
		ElectionTimeout: 5 * time.Second, HeartbeatInterval: time.Second / 2, SnapshotCount: 7,
		CorruptCheckTime: time.Hour, WALDir: "/nowhere",
	}
	for _, datastore := range []string{"sqlite", "postgres://keelson@127.0.0.1/keelson", "mysql://keelson@127.0.0.1/keelson"} {
		cfg := Config{DataDir: testaid.ShortDir(t), Datastore: datastore, LazySync: time.Minute, Cluster: tuned}
		if err := cfg.Validate(); err != nil {
			t.Errorf("%s: %v", datastore, err)
		}
		cfg.Cluster.ListenPeerURLs = []string{"http://127.0.0.1:0"}
		if err := cfg.Validate(); errors.Is(err, ErrConfig) != (datastore != "sqlite") {
			t.Errorf("%s with a peer URL: %v", datastore, err)
		}
	}
	if err := (Config{DataDir: testaid.ShortDir(t), LazySync: -time.Second}).Validate(); !errors.Is(err, ErrConfig) {
		t.Errorf("a negative time: %v", err)
	}
	for isNode, cfg := range map[bool]Config{false: {}, true: Fixture.Config(testaid.ShortDir(t), 1, 1)} {
		cfg.LazySync = time.Minute
		s, logged := start(t, cfg)
		_, defers := s.backend.newest().data.(driver.LazyLog)
		warns := slices.ContainsFunc(logged.AllEntries(), func(e *logrus.Entry) bool { return strings.HasPrefix(e.Message, "--lazy-sync") })
		if defers == isNode || warns != isNode {
			t.Errorf("as a node: %t; it defers syncs: %t; it warns: %t", isNode, defers, warns)
		}
	}
}

// A write that waits for its sync is reported like a slow commit. Here a lock stalls the database.
func TestLazySyncReportsStall(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	s, logged := start(t, Config{DataDir: dir, LazySync: time.Hour, WarningUnaryRequestDuration: 300 * time.Millisecond})
	db, err := sql.Open("sqlite", filepath.Join(dir, layout.Database)+"?_txlock=immediate&_pragma=busy_timeout(60000)")
	testaid.Must(t, err)
	defer db.Close()
	tx, err := db.Begin()
	testaid.Must(t, err)
	defer func() { testaid.Must(t, tx.Rollback()) }()
	c := clientOf(t, s)
	testaid.Eventually(t, "the log names the disk", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.Put(ctx, "a", strings.Repeat("1", 64<<10)); err == nil { // too large for the journal
			t.Fatal("an unsynced write was acknowledged")
		}
		return slices.ContainsFunc(logged.AllEntries(), func(e *logrus.Entry) bool { return strings.HasPrefix(e.Message, "the disk is slow") })
	})
}

func TestLazySyncInKineMode(t *testing.T) {
	t.Parallel()
	for endpoint, warns := range map[string]bool{
		"": false, "sqlite://state.db": false, "postgres://u@127.0.0.1/d": true, "mysql://u@tcp(127.0.0.1)/d": true,
	} {
		cfg := Config{Kine: &KineConfig{Endpoint: endpoint}, LazySync: time.Minute}
		if got := strings.Join(cfg.Judge(), "\n"); strings.Contains(got, "--lazy-sync") != warns {
			t.Errorf("%q: %q", endpoint, got)
		}
	}
}
