package embed

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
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

func TestRestoreIfEmptyNeverStartsEmpty(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "backup")
	refused := func(dataDir, why string) {
		t.Helper()
		s, err := Start(t.Context(), Config{
			DataDir: dataDir, ListenClientURLs: []string{"unix://" + dataDir + "/k.sock"}, Logger: testaid.NoLog(),
			Backup: BackupConfig{Continuous: dir, RestoreIfEmpty: true},
		})
		if err == nil {
			err = s.Close()
		}
		if err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("got %v, want %q", err, why)
		}
	}
	refused(shortDir(t), "mount the volume")
	noError(t, os.Mkdir(dir, 0o700))
	s, _ := start(t, Config{Backup: BackupConfig{Continuous: dir, RestoreIfEmpty: true}})
	awaitShipped(t, dir, putSome(t, clientOf(t, s), "a"))
	noError(t, s.Close())

	unused := Config{DataDir: shortDir(t)}
	s, _ = start(t, unused)
	noError(t, s.Close())
	refused(unused.DataDir, "a database without data")

	fulls, err := filepath.Glob(filepath.Join(dir, "*-full-*"))
	noError(t, err)
	for _, file := range fulls {
		noError(t, os.Truncate(file, 20))
	}
	refused(shortDir(t), "truncated")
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
	leader.backend.shipping.stop() // as if it had crashed
	noError(t, leader.Close())
	revision := put("b")
	if after := awaitShipped(t, place, revision); after[len(after)-1].Number != before[len(before)-1].Number {
		t.Errorf("timelines before: %+v, after: %+v", before, after)
	}
	restored, _ := start(t, Config{Backup: BackupConfig{Continuous: place, RestoreIfEmpty: true}})
	expectKeys(t, clientOf(t, restored), revision, "/registry/leases/a", "a", "b")
}

func TestContinuousBackupConfig(t *testing.T) {
	t.Parallel()
	const key = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"
	for want, b := range map[string]BackupConfig{
		"needs --continuous-backup":    {RestoreIfEmpty: true},
		"or --snapshot-schedule":       {EncryptTo: key},
		"needs --backup-identity-file": {Continuous: "dir", RestoreIfEmpty: true, EncryptTo: key},
		"use a directory or s3://":     {Continuous: "gs://bucket"},
		"use at least 1h":              {Continuous: "dir", ContinuousRetention: time.Second},
		"use AES256":                   {Continuous: "s3://bucket", S3Endpoint: "http://127.0.0.1:1", S3SSE: "yes"},
		`"aws:kms:dsse" is unknown`:    {Continuous: "s3://bucket", S3Endpoint: "http://127.0.0.1:1", S3SSE: "aws:kms:dsse"},
	} {
		if err := (Config{DataDir: t.TempDir(), Backup: b}).Validate(); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	node := nodeConfig(shortDir(t), 0, ClusterStateNew, 0, 1, 2)
	node.Backup = BackupConfig{Continuous: "dir", RestoreIfEmpty: true}
	if err := node.Validate(); !errors.Is(err, ErrConfig) {
		t.Errorf("a node: %v", err)
	}
}
