package config

import (
	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/units"
)

func (c *Config) continuousFlags(f *pflag.FlagSet) {
	b := &c.Server.Backup
	f.StringVar(&b.Continuous, "continuous-backup", "", "`place` to ship every change to: a directory, or s3://bucket/prefix with the --snapshot-s3 flags (default none)")
	f.DurationVar(&b.ContinuousInterval, "continuous-backup-interval", 0, "`time` that a change may wait before it is shipped (default 1s)")
	f.DurationVar(&b.ContinuousLazyInterval, "continuous-backup-lazy-interval", 0, "`time` that leases and Kubernetes' Events and Leases may wait (default 1m)")
	f.DurationVar(&b.ContinuousRetention, "continuous-backup-retention", 0, "`time` for which past states can be restored (default 7d)")
	f.BoolVar(&b.RestoreIfEmpty, "restore-if-empty", false, "without data, restore the continuous backup before serving; fail if it cannot be read")
	f.StringVar(&b.EncryptTo, "backup-encrypt-to", "", "age public `keys` (age1…), or files of them, separated by commas: encrypt the continuous backup and scheduled snapshots")
	f.StringVar(&b.IdentityFile, "backup-identity-file", "", "`file` with the age private keys that decrypt backups")
	f.StringVar(&b.S3SSE, "snapshot-s3-sse", "", "`kind` of server-side encryption to request: AES256, aws:kms or aws:kms:KEY-ID (default: the bucket's setting)")
	units.AllowInFlags(f)
}
