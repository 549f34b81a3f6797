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

	"github.com/keelson-io/keelson/internal/format/bump"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/eventlog"
	"github.com/keelson-io/keelson/pkg/store"
)

// After a power cut, a server without the flag starts unaided, makes clients list again, and
// continues the history and the backup.
func TestLazySyncPowerCut(t *testing.T) {
	t.Parallel()
	cfg := Config{
		DataDir: shortDir(t), ListenClientURLs: []string{"unix://" + shortDir(t) + "/k.sock"}, LazySync: time.Hour, HistoryRetention: time.Hour,
		Backup: BackupConfig{Continuous: t.TempDir(), ContinuousInterval: 20 * time.Millisecond, ContinuousLazyInterval: 20 * time.Millisecond},
	}
	s, _ := start(t, cfg)
	c := clientOf(t, s)
	putSome(t, c, "a")
	awaitShipped(t, cfg.Backup.Continuous, putSome(t, c, "a"))
	_, err := c.Compact(timeout(t), 3, clientv3.WithCompactPhysical())
	noError(t, err)
	awaitShipped(t, cfg.Backup.Continuous, putSome(t, c, "/registry/events/shipped"))
	s.backend.set.backups.StopShipping()
	seen := putSome(t, c, "/registry/events/lost")

	cut := shortDir(t)
	noError(t, os.CopyFS(cut, os.DirFS(cfg.DataDir)))
	noError(t, os.Remove(filepath.Join(cut, sqlitefile.LazyName)))
	noError(t, s.Close())
	noError(t, errors.Join(os.RemoveAll(cfg.DataDir), os.CopyFS(cfg.DataDir, os.DirFS(cut))))

	cfg.LazySync = 0
	s, _ = start(t, cfg)
	c = clientOf(t, s)
	expectKeys(t, c, bump.Lazy, "/registry/events/shipped", "a")
	if resp := <-c.Watch(timeout(t), "a", clientv3.WithRev(seen+1)); !errors.Is(resp.Err(), rpctypes.ErrCompacted) {
		t.Errorf("a watch from before the power cut: %v", resp.Err())
	}
	data, versions := s.backend.newest().store, map[int64]bool{}
	noError(t, data.Deleted(timeout(t), bump.Lazy))
	noError(t, data.Versions(timeout(t), []store.Keys{{Key: []byte("a")}}, func(store.Past) error { return nil }, func(records []eventlog.Record) error {
		for _, r := range records {
			versions[r.Revision.Main] = true
		}
		return nil
	}))
	if !versions[2] {
		t.Errorf("the history has lost revision 2: %v", versions)
	}
	revision := putSome(t, c, "b")
	awaitShipped(t, cfg.Backup.Continuous, revision)
	noError(t, s.Close())
	s, _ = start(t, Config{Backup: BackupConfig{Continuous: cfg.Backup.Continuous, RestoreIfEmpty: true}})
	expectKeys(t, clientOf(t, s), revision, "/registry/events/shipped", "a", "b")
}

func TestLazySyncRefused(t *testing.T) {
	t.Parallel()
	for want, cfg := range map[string]Config{
		"is negative":       {LazySync: -time.Second},
		"is a cluster node": {LazySync: time.Second, Cluster: ClusterConfig{ListenPeerURLs: []string{"http://127.0.0.1:0"}}},
		"on SQLite":         {LazySync: time.Second, Datastore: "postgres:///keelson?host=" + t.TempDir()},
	} {
		cfg.DataDir, cfg.Logger = shortDir(t), testaid.NoLog()
		cfg.ListenClientURLs = []string{"unix://" + cfg.DataDir + "/k.sock"}
		s, err := Start(timeout(t), cfg)
		if err == nil {
			err = s.Close()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// A write that waits for its sync is reported like a slow commit. Here a lock stalls the database.
func TestLazySyncReportsStall(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	s, logged := start(t, Config{DataDir: dir, LazySync: time.Hour, WarningUnaryRequestDuration: 300 * time.Millisecond})
	db, err := sql.Open("sqlite", filepath.Join(dir, sqlitefile.DatabaseName)+"?_txlock=immediate&_pragma=busy_timeout(60000)")
	noError(t, err)
	defer db.Close()
	tx, err := db.Begin()
	noError(t, err)
	defer func() { noError(t, tx.Rollback()) }()
	c := clientOf(t, s)
	testaid.Eventually(t, "the log names the disk", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.Put(ctx, "a", "1"); err == nil {
			t.Fatal("an unsynced write was acknowledged")
		}
		return slices.ContainsFunc(logged.AllEntries(), func(e *logrus.Entry) bool { return strings.HasPrefix(e.Message, "the disk is slow") })
	})
}
