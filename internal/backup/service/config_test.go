package service_test

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/embed"
)

func TestBackupConfig(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		backup    embed.BackupConfig
		datastore string
		want      string
	}{
		{embed.BackupConfig{Dir: "/backup"}, "", "need --snapshot-schedule"},
		{embed.BackupConfig{Retention: "30d"}, "", "need --snapshot-schedule"},
		{embed.BackupConfig{S3Region: "eu"}, "", "need --snapshot-schedule"},
		{embed.BackupConfig{Schedule: "daily"}, "", "--snapshot-schedule: \"daily\""},
		{embed.BackupConfig{Schedule: "@daily", Retention: "a week"}, "", "--snapshot-retention: \"a week\""},
		{embed.BackupConfig{Schedule: "@daily", Dir: "s3://"}, "", "write s3://bucket/prefix"},
		{embed.BackupConfig{Schedule: "@daily", Dir: "ftp://x"}, "", "use a directory or s3://"},
		{embed.BackupConfig{Schedule: "@daily", Dir: "/backup", S3Endpoint: "https://x"}, "", "need --snapshot-dir=s3://"},
		{embed.BackupConfig{Schedule: "@daily"}, "postgres://u@h/d", "needs --snapshot-dir"},
	} {
		err := embed.Config{DataDir: t.TempDir(), Datastore: tt.datastore, Backup: tt.backup}.Validate()
		if !errors.Is(err, embed.ErrConfig) || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%+v: %v", tt.backup, err)
		}
	}
	for _, b := range []embed.BackupConfig{{Schedule: "CRON_TZ=UTC 0 3 * * *", Retention: "30d"}, {Schedule: "@daily", Dir: "s3://bucket/x", S3Endpoint: "https://h:9000", S3PathStyle: true}} {
		if err := (embed.Config{DataDir: t.TempDir(), Backup: b}).Validate(); err != nil {
			t.Errorf("%+v: %v", b, err)
		}
	}
}

func TestContinuousBackupConfig(t *testing.T) {
	t.Parallel()
	const key = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"
	other, err := age.GenerateX25519Identity()
	testaid.Must(t, err)
	otherKey := t.TempDir() + "/backup.key"
	testaid.Must(t, os.WriteFile(otherKey, []byte(other.String()), 0o600))
	for want, b := range map[string]embed.BackupConfig{
		otherKey + " does not match": {Continuous: "dir", RestoreIfEmpty: true, EncryptTo: key, IdentityFile: otherKey},

		"needs --continuous-backup":    {RestoreIfEmpty: true},
		"or --snapshot-schedule":       {EncryptTo: key},
		"needs --backup-identity-file": {Continuous: "dir", RestoreIfEmpty: true, EncryptTo: key},
		"use a directory or s3://":     {Continuous: "gs://bucket"},
		"use at least 1h":              {Continuous: "dir", ContinuousRetention: time.Second},
		"use AES256":                   {Continuous: "s3://bucket", S3Endpoint: "http://127.0.0.1:1", S3SSE: "yes"},
		`"aws:kms:dsse" is unknown`:    {Continuous: "s3://bucket", S3Endpoint: "http://127.0.0.1:1", S3SSE: "aws:kms:dsse"},
	} {
		if err := (embed.Config{DataDir: t.TempDir(), Backup: b}).Validate(); !errors.Is(err, embed.ErrConfig) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
