package embed

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/backup"
)

func TestForgottenEncryptionIsRefused(t *testing.T) {
	t.Parallel()
	key, err := age.GenerateX25519Identity()
	noError(t, err)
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
			dir, backups := shortDir(t), t.TempDir()
			for _, file := range tt.files {
				noError(t, os.WriteFile(filepath.Join(backups, file), nil, 0o600))
			}
			_, hook := start(t, Config{
				DataDir: dir + "/data", ListenClientURLs: []string{"unix://" + dir + "/k.sock"},
				Backup: BackupConfig{Schedule: "@every 1s", Dir: backups, EncryptTo: tt.encryptTo},
			})
			awaitLog(t, hook, tt.log, 1)
		})
	}
}

func TestNoPlainSnapshotBesideEncryptedContinuousBackup(t *testing.T) {
	t.Parallel()
	key, err := age.GenerateX25519Identity()
	noError(t, err)
	for encryptTo, want := range map[string]string{key.Recipient().String(): "write the snapshot: " + continuous.ErrEncrypted.Error(), "": "backup done"} {
		location := t.TempDir()
		run := func(backup BackupConfig, message string) {
			dir := shortDir(t)
			server, hook := start(t, Config{DataDir: dir + "/data", ListenClientURLs: []string{"unix://" + dir + "/k.sock"}, Backup: backup})
			awaitLog(t, hook, message, 1)
			noError(t, server.Close())
		}
		run(BackupConfig{Continuous: location, EncryptTo: encryptTo}, "has a new full copy")
		run(BackupConfig{Schedule: "@every 1s", Dir: location}, want)
		run(BackupConfig{Schedule: "@every 1s", Dir: t.TempDir(), Continuous: location}, want)
	}
}

func TestNoPlainLogBesideEncryptedSnapshots(t *testing.T) {
	t.Parallel()
	settings := BackupConfig{Schedule: "@daily", Dir: t.TempDir(), Continuous: t.TempDir(), ContinuousInterval: 10 * time.Millisecond}
	noError(t, os.WriteFile(filepath.Join(settings.Dir, encryptedSnapshot), nil, 0o600))
	_, hook := start(t, Config{Backup: settings})
	testaid.Eventually(t, "the shipper has decided", func() bool { return countLog(hook, "NOT backed up")+countLog(hook, "new timeline") > 0 })
	if shipped, err := os.ReadDir(settings.Continuous); err != nil || len(shipped) > 0 {
		t.Errorf("shipped %v, %v", shipped, err)
	}
}

const encryptedSnapshot = "keelson-0123456789abcdef-9-20200101T000000Z.db.age"

// listing is a Place with a fixed answer to List.
type listing struct {
	backup.Place
	names []string
	err   error
}

func (l listing) List(context.Context, string) ([]string, error) { return l.names, l.err }

func TestFailedCheckForEncryption(t *testing.T) {
	outage, l := errors.New("outage"), new(backupLocation)
	guard := plainGuard{snapshotDirFlag: l}
	for i, step := range []struct {
		answer listing
		target string
		sure   bool
		want   error
	}{
		{listing{err: outage}, snapshotDirFlag, false, outage},
		{listing{err: outage}, continuousFlag, false, outage},
		{listing{err: fs.ErrPermission}, snapshotDirFlag, false, nil},
		{listing{}, snapshotDirFlag, true, nil},
		{listing{err: outage}, snapshotDirFlag, false, outage},
		{listing{err: outage}, continuousFlag, true, nil},
		{listing{names: []string{encryptedSnapshot}}, continuousFlag, false, continuous.ErrEncrypted},
		{listing{err: fs.ErrPermission}, snapshotDirFlag, false, continuous.ErrEncrypted},
	} {
		l.place = step.answer
		if sure, err := guard.refusePlain(t.Context(), step.target); sure != step.sure || !errors.Is(err, step.want) {
			t.Errorf("step %d: got %t, %v", i, sure, err)
		}
	}
}

// MinIO lists nothing below a prefix that is the name of an object.
func TestHiddenLocationIsNotPlain(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		found := ""
		if object := "site"; strings.HasPrefix(object, r.URL.Query().Get("prefix")) {
			found = "<Contents><Key>site</Key></Contents>"
		}
		_, _ = io.WriteString(w, "<ListBucketResult>"+found+"</ListBucketResult>")
	}))
	defer server.Close()
	for url, hidden := range map[string]bool{"s3://backups/site": true, "s3://backups/sit": false} {
		s3, err := backup.NewS3(backup.S3Options{URL: url, Endpoint: server.URL})
		if err != nil {
			t.Fatal(err)
		}
		guard := plainGuard{snapshotDirFlag: {place: s3, bucket: s3}}
		if _, err := guard.refusePlain(t.Context(), snapshotDirFlag); (err != nil) != hidden {
			t.Errorf("%s: %v", url, err)
		}
	}
}
