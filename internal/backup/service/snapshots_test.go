package service_test

import (
	"errors"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/snapshot/etcdfile"
	"github.com/keelson-io/keelson/internal/storage/datadir"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

// everySecond keeps two backups.
var everySecond = embed.BackupConfig{Schedule: "@every 1s", Retention: "2"}

// TestBackups: of a server that is stopped and started again.
func TestBackups(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	place := filepath.Join(dir, "snapshots")
	s, hook := start(t, embed.Config{DataDir: dir, Backup: everySecond})
	revision := etcdtest.PutSome(t, clientOf(t, s), "a", "b", "a")
	testaid.AwaitLog(t, hook, "backup done", max(3, testaid.CountLog(hook, "backup done")+2)) // the last one has begun after the puts
	began := time.Now()
	testaid.Must(t, s.Close())
	testaid.TookAtMost(t, "the stop", began, 15*time.Second)
	found, others := nodetest.BackupsIn(t, place)
	if len(found) != 2 || len(others) != 0 {
		t.Fatalf("%q and %q", found, others)
	}
	file, err := etcdfile.Open(t.Context(), filepath.Join(place, found[1]), etcdfile.OpenOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if file.State().Revision != revision || !strings.Contains(found[1], "-4-") {
		t.Errorf("%q has revision %d, want %d", found[1], file.State().Revision, revision)
	}
	if err := file.Close(); err != nil {
		t.Error(err)
	}

	s, hook = start(t, embed.Config{DataDir: dir, Backup: everySecond})
	etcdtest.PutSome(t, clientOf(t, s), "c")
	testaid.AwaitLog(t, hook, "backup done", testaid.CountLog(hook, "backup done")+2)
	metrics := metricsOf(t, s)
	for _, name := range []string{"last_success_timestamp_seconds", "age_seconds", "last_size_bytes", "last_duration_seconds", "next_timestamp_seconds", "active 1", "successes_total", "failures_total 0", "removal_failures_total 0"} {
		if !strings.Contains(metrics, "\nkeelson_backup_"+name) {
			t.Errorf("no metric %s", name)
		}
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	later, _ := nodetest.BackupsIn(t, place)
	if len(later) != 2 || slices.Contains(later, found[0]) || !strings.Contains(later[1], "-5-") || later[1][:24] != found[1][:24] {
		t.Errorf("%q, then %q", found, later)
	}
}

// TestBackupsOfOtherData: backups of what was there before a restore, or before
// the database was taken away, are left alone.
func TestBackupsOfOtherData(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	place := filepath.Join(dir, "snapshots")
	one := embed.BackupConfig{Schedule: "@every 1s", Retention: "1"}
	run := func(n int) (newest string, all []string) {
		t.Helper()
		s, hook := start(t, embed.Config{DataDir: dir, Backup: one})
		if n > 0 {
			etcdtest.PutSome(t, clientOf(t, s), strings.Split("abcdefgh", "")[:n]...)
		}
		testaid.AwaitLog(t, hook, "backup done", 2)
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		all, _ = nodetest.BackupsIn(t, place)
		return filepath.Join(place, all[len(all)-1]), all
	}
	first, _ := run(3)
	again, all := run(1)
	if len(all) != 1 {
		t.Errorf("%q", all)
	}
	src, err := etcdfile.Open(t.Context(), again, etcdfile.OpenOptions{})
	if err != nil {
		t.Fatal(err)
	}
	to, err := datadir.Place(dir).Target(&driver.Config{}, true)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := snapshot.Copy(t.Context(), datalog.NewSink(to, datalog.Options{}), src, nil); err != nil {
		t.Fatal(err)
	}
	if err := src.Close(); err != nil {
		t.Fatal(err)
	}
	if _, all = run(2); len(all) != 2 || filepath.Join(place, all[0]) != again || strings.Contains(all[1], filepath.Base(first)[:24]) {
		t.Errorf("after a restore: %q", all)
	}
	for _, suffix := range []string{"", "-wal", "-shm", ".lock"} {
		if err := os.Remove(filepath.Join(dir, layout.Database+suffix)); err != nil && !errors.Is(err, os.ErrNotExist) {
			t.Fatal(err)
		}
	}
	if _, later := run(0); !slices.Equal(later, all) {
		t.Errorf("after the database was gone: %q", later)
	}
}

// TestBackupsOfDoubtfulData: while the alarm CORRUPT is raised nothing is removed.
func TestBackupsOfDoubtfulData(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	s, hook := start(t, embed.Config{DataDir: dir, Backup: embed.BackupConfig{Schedule: "@every 1s", Retention: "1"}})
	c := clientOf(t, s)
	etcdtest.PutSome(t, c, "a")
	alarm := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 1, Alarm: pb.AlarmType_CORRUPT}
	if _, err := pb.NewMaintenanceClient(c.ActiveConnection()).Alarm(t.Context(), alarm); err != nil {
		t.Fatal(err)
	}
	testaid.AwaitLog(t, hook, "old backups are not removed: the alarm CORRUPT is raised", 2)
	if found, _ := nodetest.BackupsIn(t, filepath.Join(dir, "snapshots")); len(found) < 2 {
		t.Errorf("%q", found)
	}
}

// TestBackupFails: a server continues without backups.
func TestBackupFails(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	b := everySecond
	b.Dir = filepath.Join(file, "snapshots")
	s, hook := start(t, embed.Config{DataDir: dir, Backup: b})
	testaid.AwaitLog(t, hook, "backup failed", 2)
	etcdtest.PutSome(t, clientOf(t, s), "a")
	if m := metricsOf(t, s); !strings.Contains(m, "\nkeelson_backup_age_seconds +Inf") || strings.Contains(m, "\nkeelson_backup_failures_total 0") {
		t.Error("the metrics do not show it")
	}
}

func TestRetentionInMinutes(t *testing.T) {
	t.Parallel()
	for retention, want := range map[string]int{"6m": 1, "180d": 0, "6": 0} {
		_, hook := start(t, embed.Config{Backup: embed.BackupConfig{Schedule: "@daily", Retention: retention}})
		if got := testaid.CountLog(hook, "m means minutes"); got != want {
			t.Errorf("%s: %d warnings, want %d", retention, got, want)
		}
	}
}

func TestBackupsToS3(t *testing.T) {
	backend := s3mem.New()
	if err := backend.CreateBucket("backups"); err != nil {
		t.Fatal(err)
	}
	storage := httptest.NewServer(gofakes3.New(backend, gofakes3.WithLogger(gofakes3.DiscardLog())).Server())
	t.Cleanup(storage.Close)
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "correct-horse-battery")
	b := everySecond
	b.Dir, b.S3Endpoint = "s3://backups/prefix", storage.URL
	s, hook := start(t, embed.Config{Backup: b})
	etcdtest.PutSome(t, clientOf(t, s), "a")
	testaid.AwaitLog(t, hook, "backup done", 3)
	// Close may interrupt the next backup before it has removed the oldest one.
	testaid.Eventually(t, "the bucket has two backups, the marker of the owner, the record and the beacon", func() bool {
		list, err := backend.ListBucket("backups", nil, gofakes3.ListBucketPage{})
		testaid.Must(t, err)
		return len(list.Contents) == 5
	})
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if testaid.CountLog(hook, "correct-horse") > 0 || testaid.CountLog(hook, "sent unencrypted") > 0 { // loopback is no network
		t.Error("not what should be logged")
	}
	b.S3Endpoint = "http://s3.example.com"
	if warnings := (embed.Config{Backup: b}).Judge(); !strings.Contains(strings.Join(warnings, "\n"), "are sent unencrypted") {
		t.Errorf("no warning of an endpoint without TLS: %q", warnings)
	}
}

func TestForgottenEncryptionIsRefused(t *testing.T) {
	t.Parallel()
	key, err := age.GenerateX25519Identity()
	testaid.Must(t, err)
	const old, recent = "keelson-0123456789abcdef-9-20200101T000000Z.db", "keelson-fedcba9876543210-2-20200102T000000Z.db"
	for name, tt := range map[string]struct {
		files          []string
		encryptTo, log string
	}{
		"forgotten":          {[]string{old, recent + ".age"}, "", continuous.ErrEncrypted.Error()},
		"flag set again":     {[]string{old, recent + ".age"}, key.Recipient().String(), "backup done"},
		"plain one is newer": {[]string{old + ".age", recent}, "", continuous.ErrEncrypted.Error()},
		"unconfirmed":        {[]string{"." + recent + ".unconfirmed.age"}, "", continuous.ErrEncrypted.Error()},
		"empty location":     {nil, "", "backup done"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, backups := testaid.ShortDir(t), t.TempDir()
			for _, file := range tt.files {
				testaid.Must(t, os.WriteFile(filepath.Join(backups, file), nil, 0o600))
			}
			_, hook := start(t, embed.Config{
				DataDir: dir + "/data", ListenClientURLs: []string{"unix://" + dir + "/k.sock"},
				Backup: embed.BackupConfig{Schedule: "@every 1s", Dir: backups, EncryptTo: tt.encryptTo},
			})
			testaid.AwaitLog(t, hook, tt.log, 1)
		})
	}
}

func TestNoPlainSnapshotBesideEncryptedContinuousBackup(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	key, err := age.GenerateX25519Identity()
	testaid.Must(t, err)
	for encryptTo, want := range map[string]string{key.Recipient().String(): "write the snapshot: " + continuous.ErrEncrypted.Error(), "": "backup done"} {
		location := t.TempDir()
		run := func(backup embed.BackupConfig, message string) {
			dir := testaid.ShortDir(t)
			server, hook := start(t, embed.Config{DataDir: dir + "/data", ListenClientURLs: []string{"unix://" + dir + "/k.sock"}, Backup: backup})
			testaid.AwaitLog(t, hook, message, 1)
			testaid.Must(t, server.Close())
		}
		run(embed.BackupConfig{Continuous: location, EncryptTo: encryptTo}, "has a new full copy")
		run(embed.BackupConfig{Schedule: "@every 1s", Dir: location}, want)
		run(embed.BackupConfig{Schedule: "@every 1s", Dir: t.TempDir(), Continuous: location}, want)
	}
}

func TestNoPlainLogBesideEncryptedSnapshots(t *testing.T) {
	t.Parallel()
	settings := embed.BackupConfig{Schedule: "@daily", Dir: t.TempDir(), Continuous: t.TempDir(), ContinuousInterval: 10 * time.Millisecond}
	testaid.Must(t, os.WriteFile(filepath.Join(settings.Dir, "keelson-0123456789abcdef-9-20200101T000000Z.db.age"), nil, 0o600))
	_, hook := start(t, embed.Config{Backup: settings})
	testaid.Eventually(t, "the shipper has decided", func() bool { return testaid.CountLog(hook, "NOT backed up")+testaid.CountLog(hook, "new timeline") > 0 })
	if shipped, err := os.ReadDir(settings.Continuous); err != nil || len(shipped) > 0 {
		t.Errorf("shipped %v, %v", shipped, err)
	}
}
