package embed

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
)

func TestRestoreIfEmptyWithOnlyUsers(t *testing.T) {
	t.Parallel()
	settings := BackupConfig{Continuous: t.TempDir(), RestoreIfEmpty: true}
	first, _ := start(t, Config{Backup: settings})
	awaitShipped(t, settings.Continuous, 1)
	_, err := clientOf(t, first).UserAddWithOptions(timeout(t), "alice", "", &clientv3.UserAddOptions{NoPassword: true})
	noError(t, err)
	testaid.Eventually(t, "the user is shipped", func() bool { return !awaitShipped(t, settings.Continuous, 1)[0].Empty() })
	noError(t, first.Close())
	second, _ := start(t, Config{Backup: settings})
	_, err = clientOf(t, second).UserGet(timeout(t), "alice")
	noError(t, err)
}

func TestRestoreIfEmptyWithOnlySnapshots(t *testing.T) {
	t.Parallel()
	dir, dataDir := t.TempDir(), shortDir(t)
	noError(t, os.WriteFile(filepath.Join(dir, "keelson-0123456789abcdef-2-20260101T000000Z.db"), nil, 0o600))
	s, err := Start(t.Context(), Config{
		DataDir: dataDir, ListenClientURLs: []string{"unix://" + dataDir + "/k.sock"}, Logger: testaid.NoLog(),
		Backup: BackupConfig{Continuous: dir, RestoreIfEmpty: true},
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
	settings := BackupConfig{Continuous: t.TempDir(), RestoreIfEmpty: true}
	first, _ := start(t, Config{Backup: settings})
	awaitShipped(t, settings.Continuous, 1)
	_, err := clientOf(t, first).Put(timeout(t), "a", "v")
	noError(t, err)
	awaitShipped(t, settings.Continuous, 2)
	noError(t, first.Close())
	const newer = "keelson-0123456789abcdef-9-20990101T000000Z.db"
	settings.Schedule, settings.Dir = "@daily", t.TempDir()
	noError(t, os.WriteFile(filepath.Join(settings.Dir, newer), nil, 0o600))
	_, logged := start(t, Config{Backup: settings})
	if !slices.ContainsFunc(logged.AllEntries(), func(e *logrus.Entry) bool {
		return e.Level == logrus.WarnLevel && strings.Contains(e.Message, newer+" in "+settings.Dir+" is newer")
	}) {
		t.Error("no warning names the newer snapshot")
	}
}
