package service_test

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/service"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

// onMachine returns the settings of a server that keeps its identity across starts.
func onMachine(t *testing.T, backup embed.BackupConfig) embed.Config {
	dir := testaid.ShortDir(t)
	backup.MachineName, backup.RestoreIfEmpty = dir, true
	return embed.Config{
		DataDir: dir + "/data", ListenClientURLs: []string{"unix://" + dir + "/k.sock"}, Logger: testaid.NoLog(), Backup: backup,
	}
}

// startBackedUp starts a server, and returns once its backup has one key.
func startBackedUp(t *testing.T, cfg embed.Config) *embed.Server {
	s, _ := start(t, cfg)
	revision := etcdtest.PutSome(t, clientOf(t, s), "a")
	if cfg.Backup.Continuous != "" {
		nodetest.AwaitShipped(t, cfg.Backup.Continuous, revision)
	} else {
		awaitFile(t, cfg.Backup.Dir+"/keelson-*-2-*")
		awaitFile(t, cfg.Backup.Dir+"/"+inventory.Beacon("*"))
	}
	return s
}

func expectRefusal(t *testing.T, cfg embed.Config, want advice.Code) string {
	t.Helper()
	s, err := embed.Start(t.Context(), cfg)
	if err == nil {
		t.Fatal("the server starts", s.Close())
	}
	if advice.CodeOf(err) != want {
		t.Fatalf("got %v, want %s", err, want)
	}
	return err.Error()
}

func expectRestored(t *testing.T, cfg embed.Config) *embed.Server {
	t.Helper()
	s, _ := start(t, cfg)
	if resp, err := clientOf(t, s).Get(t.Context(), "", clientv3.WithPrefix()); err != nil || resp.Count != 1 {
		t.Fatal(resp, err)
	}
	return s
}

func withEachBackup(t *testing.T, test func(*testing.T, embed.BackupConfig)) {
	t.Parallel()
	for name, backup := range map[string]embed.BackupConfig{
		"continuous": {Continuous: t.TempDir(), ContinuousInterval: 20 * time.Millisecond},
		"snapshots":  {Schedule: "@every 1s", Dir: t.TempDir()},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, backup)
		})
	}
}

func TestRestoresOnlyOwnBackupsByDefault(t *testing.T) {
	withEachBackup(t, func(t *testing.T, backup embed.BackupConfig) {
		own, other := onMachine(t, backup), onMachine(t, backup)
		testaid.Must(t, startBackedUp(t, own).Close())
		expectRefusal(t, other, service.ErrForeign)

		testaid.Must(t, os.RemoveAll(own.DataDir))
		testaid.Must(t, expectRestored(t, own).Close())

		other.Backup.RestoreOrigin = service.OriginAny // as the refusal advises
		expectRestored(t, other)
	})
}

// A replacement may start a moment before its predecessor stops.
func TestRestoresNoBackupOfRunningServer(t *testing.T) {
	tier.Gate(t)
	withEachBackup(t, func(t *testing.T, backup embed.BackupConfig) {
		backup.RestoreOrigin = service.OriginAny
		first, second := startBackedUp(t, onMachine(t, backup)), onMachine(t, backup)
		expectRefusal(t, second, "backup-in-use")
		testaid.Must(t, first.Close())
		expectRestored(t, second)
	})
}

// A supervisor restarts a refused server for weeks, and sooner or later does so while the other site reboots.
func TestOtherSiteStaysRefused(t *testing.T) {
	t.Parallel()
	backup := embed.BackupConfig{Continuous: t.TempDir(), ContinuousInterval: 20 * time.Millisecond, RestoreOrigin: service.OriginAny}
	first, second := startBackedUp(t, onMachine(t, backup)), onMachine(t, backup)
	expectRefusal(t, second, "backup-in-use")
	second.Now = func() time.Time { return time.Now().Add(time.Hour) }
	expectRefusal(t, second, "backup-in-use")
	testaid.Must(t, first.Close())
	said := expectRefusal(t, second, "backup-in-use")

	testaid.Must(t, os.Remove(filepath.Clean(regexp.MustCompile(`delete (/\S+)\.`).FindStringSubmatch(said)[1])))
	expectRestored(t, second)
}
