package service_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/sirupsen/logrus"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

func TestRestoreIfEmptyWithOnlyUsers(t *testing.T) {
	t.Parallel()
	settings := embed.BackupConfig{Continuous: t.TempDir(), RestoreIfEmpty: true, RestoreOrigin: "any"}
	first, _ := start(t, embed.Config{Backup: settings})
	nodetest.AwaitShipped(t, settings.Continuous, 1)
	_, err := clientOf(t, first).UserAddWithOptions(t.Context(), "alice", "", &clientv3.UserAddOptions{NoPassword: true})
	testaid.Must(t, err)
	testaid.Eventually(t, "the user is shipped", func() bool { return !nodetest.AwaitShipped(t, settings.Continuous, 1)[0].Empty() })
	testaid.Must(t, first.Close())
	second, _ := start(t, embed.Config{Backup: settings})
	_, err = clientOf(t, second).UserGet(t.Context(), "alice")
	testaid.Must(t, err)
}

func TestRestoreIfEmptyWithOnlySnapshots(t *testing.T) {
	t.Parallel()
	dir, dataDir := t.TempDir(), testaid.ShortDir(t)
	testaid.Must(t, os.WriteFile(filepath.Join(dir, "keelson-0123456789abcdef-2-20260101T000000Z.db"), nil, 0o600))
	s, err := embed.Start(t.Context(), embed.Config{
		DataDir: dataDir, ListenClientURLs: []string{"unix://" + dataDir + "/k.sock"}, Logger: testaid.NoLog(),
		Backup: embed.BackupConfig{Continuous: dir, RestoreIfEmpty: true},
	})
	if err == nil {
		err = s.Close()
	}
	if err == nil || !strings.Contains(err.Error(), "has scheduled snapshots") {
		t.Error(err)
	}
}

func TestRestoreIfEmptyNamesNewerSnapshot(t *testing.T) {
	t.Parallel()
	settings := embed.BackupConfig{Continuous: t.TempDir(), RestoreIfEmpty: true, RestoreOrigin: "any"}
	first, _ := start(t, embed.Config{Backup: settings})
	nodetest.AwaitShipped(t, settings.Continuous, 1)
	_, err := clientOf(t, first).Put(t.Context(), "a", "v")
	testaid.Must(t, err)
	nodetest.AwaitShipped(t, settings.Continuous, 2)
	testaid.Must(t, first.Close())
	const newer = "keelson-0123456789abcdef-9-20990101T000000Z.db"
	settings.Schedule, settings.Dir = "@daily", t.TempDir()
	testaid.Must(t, os.WriteFile(filepath.Join(settings.Dir, newer), nil, 0o600))
	_, logged := start(t, embed.Config{Backup: settings})
	if !slices.ContainsFunc(logged.AllEntries(), func(e *logrus.Entry) bool {
		return e.Level == logrus.WarnLevel && strings.Contains(e.Message, newer+" in "+settings.Dir+" is newer")
	}) {
		t.Error("no warning names the newer snapshot")
	}
}
func TestRestoreIfEmptyNeverStartsEmpty(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "backup")
	refused := func(dataDir, why string) {
		t.Helper()
		s, err := embed.Start(t.Context(), embed.Config{
			DataDir: dataDir, ListenClientURLs: []string{"unix://" + dataDir + "/k.sock"}, Logger: testaid.NoLog(),
			Backup: embed.BackupConfig{Continuous: dir, RestoreIfEmpty: true, RestoreOrigin: "any"},
		})
		if err == nil {
			err = s.Close()
		}
		if err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("got %v, want %q", err, why)
		}
	}
	refused(testaid.ShortDir(t), "mount the volume")
	testaid.Must(t, os.Mkdir(dir, 0o700))
	s, _ := start(t, embed.Config{Backup: embed.BackupConfig{Continuous: dir, RestoreIfEmpty: true}})
	nodetest.AwaitShipped(t, dir, etcdtest.PutSome(t, clientOf(t, s), "a"))
	testaid.Must(t, s.Close())

	unused := embed.Config{DataDir: testaid.ShortDir(t)}
	s, _ = start(t, unused)
	testaid.Must(t, s.Close())
	refused(unused.DataDir, "a database without data")

	fulls, err := filepath.Glob(filepath.Join(dir, "*-full-*"))
	testaid.Must(t, err)
	for _, file := range fulls {
		testaid.Must(t, os.Truncate(file, 20))
	}
	refused(testaid.ShortDir(t), "truncated")
}

func TestRestoreIfEmptyRefusesRemains(t *testing.T) {
	t.Parallel()
	whole := t.TempDir()
	s, _ := start(t, embed.Config{Backup: embed.BackupConfig{Continuous: whole}})
	nodetest.AwaitShipped(t, whole, 1)
	etcdtest.PutSome(t, clientOf(t, s), "a")
	testaid.Must(t, s.Close())
	for _, lost := range [][]string{{"t*"}, {"t*", "not-empty"}, {"t*", "writer-*"}, {"t0*"}, {"*-log-*", "*-merged-*"}} {
		dir := t.TempDir()
		testaid.Must(t, os.CopyFS(dir, os.DirFS(whole)))
		for _, pattern := range lost {
			files, err := filepath.Glob(filepath.Join(dir, pattern))
			testaid.Must(t, err)
			for _, file := range files {
				testaid.Must(t, os.Remove(file))
			}
		}
		data := testaid.ShortDir(t)
		cfg := embed.Config{
			DataDir: data, ListenClientURLs: []string{"unix://" + data + "/k.sock"}, Logger: testaid.NoLog(),
			Backup: embed.BackupConfig{Continuous: dir, RestoreIfEmpty: true, RestoreOrigin: "any"},
		}
		s, err := embed.Start(t.Context(), cfg)
		if err == nil {
			testaid.Must(t, s.Close())
		}
		if err == nil || !strings.Contains(err.Error(), "set --continuous-backup to an empty location") {
			t.Errorf("without %q: %v", lost, err)
		}
		cfg.Backup.Continuous = t.TempDir() // as the error advises
		s, err = embed.Start(t.Context(), cfg)
		testaid.Must(t, err)
		testaid.Must(t, s.Close())
	}
}

// The second loss finds the snapshots of both the original and the restored data.
func TestRestoreIfEmptyFromSnapshots(t *testing.T) {
	t.Parallel()
	key, err := age.GenerateX25519Identity()
	testaid.Must(t, err)
	settings := embed.BackupConfig{
		Schedule: "@every 1s", Dir: t.TempDir() + "/new", RestoreIfEmpty: true, EncryptTo: key.Recipient().String(), IdentityFile: t.TempDir() + "/key",
		RestoreOrigin: "any",
	}
	testaid.Must(t, os.WriteFile(settings.IdentityFile, []byte(key.String()), 0o600))
	for losses := range int64(3) {
		s, _ := start(t, embed.Config{Backup: settings})
		c := clientOf(t, s)
		resp, err := c.Get(t.Context(), "", clientv3.WithPrefix())
		if err != nil || resp.Count != losses || resp.Header.Revision < losses*1e9 {
			t.Fatalf("after %d losses: %v, %v", losses, resp, err)
		}
		if want := fmt.Sprintln("keelson_restore_unacknowledged", min(losses, 1)); !strings.Contains(metricsOf(t, s), want) {
			t.Errorf("the metrics lack %s", want)
		}
		awaitFile(t, fmt.Sprintf("%s/keelson-*-%d-*", settings.Dir, etcdtest.PutSome(t, c, fmt.Sprint(losses))))
		testaid.Must(t, s.Close())
	}
}

func awaitFile(t *testing.T, pattern string) {
	t.Helper()
	testaid.Eventually(t, pattern, func() bool {
		files, _ := filepath.Glob(pattern)
		return len(files) > 0
	})
}

func TestRestoreIfEmptyIgnoresDrill(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	cfg := embed.Config{Backup: embed.BackupConfig{Schedule: "@every 1s", Dir: t.TempDir(), RestoreIfEmpty: true, RestoreOrigin: "any"}}
	production, _ := start(t, cfg)
	awaitFile(t, fmt.Sprintf("%s/keelson-*-%d-*", cfg.Backup.Dir, etcdtest.PutSome(t, clientOf(t, production), "a")))
	node := cfg
	node.DataDir = testaid.ShortDir(t) + "/data"
	clitest.MustRun(t, "restore", "--yes", "--data-dir="+node.DataDir, "--machine-name=drill",
		"--snapshot-schedule=@daily", "--snapshot-dir="+cfg.Backup.Dir)
	node.Backup.MachineName = "drill"
	node.Cluster.ListenPeerURLs = []string{"unix://" + testaid.ShortDir(t) + "/peer"}
	drill, _ := start(t, node)
	<-drill.Ready()
	awaitFile(t, fmt.Sprintf("%s/keelson-*-%d-*", cfg.Backup.Dir, etcdtest.PutSome(t, clientOf(t, drill), "drill")))
	testaid.Must(t, drill.Close())
	testaid.Eventually(t, "the drill's snapshots are marked", func() bool {
		names, _ := objstore.Directory(cfg.Backup.Dir).List(t.Context(), "")
		return inventory.Parse(slices.Values(names)).NewerThan(2, time.Time{}) == ""
	})
	testaid.Must(t, production.Close())
	replacement, _ := start(t, cfg)
	if resp, err := clientOf(t, replacement).Get(t.Context(), "", clientv3.WithPrefix()); err != nil || resp.Count != 1 {
		t.Error(resp, err)
	}
}
