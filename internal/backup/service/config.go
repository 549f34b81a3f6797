package service

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/backup/scheduled"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/storage/s3config"
)

// DefaultRetention is how many scheduled snapshots are kept.
const DefaultRetention = "7"

// The values of Config.RestoreOrigin.
const (
	OriginAny = "any"
	OriginOwn = "own"
)

const snapshotDirFlag, continuousFlag = "--snapshot-dir", "--continuous-backup"

// Config has the fields of embed.BackupConfig, which describes them.
type Config struct {
	Schedule  string
	Dir       string
	Retention string

	S3Endpoint  string
	S3Region    string
	S3CAFile    string
	S3PathStyle bool
	S3SSE       string

	Continuous             string
	ContinuousInterval     time.Duration
	ContinuousLazyInterval time.Duration
	ContinuousRetention    time.Duration
	RestoreIfEmpty         bool

	EncryptTo    string
	IdentityFile string

	RestoreOrigin string
	MachineName   string

	S3HostStyle bool
	S3EnvFile   string

	ContinuousMaxLag time.Duration
}

// S3Options returns the S3 settings in c, which apply to every bucket.
func S3Options(h system.Host, c *Config) s3config.Options {
	return s3config.Options{
		Endpoint: c.S3Endpoint, Region: c.S3Region, CAFile: c.S3CAFile, SSE: c.S3SSE,
		PathStyle: c.S3PathStyle, HostStyle: c.S3HostStyle, EnvFile: c.S3EnvFile, Host: h,
	}
}

// strayS3 reports whether S3 settings exist although neither the continuous backup nor a witness can use them.
// A witness that is being moved or removed may still be in a bucket.
func (s *Service) strayS3() bool {
	return S3Options(s.Host, &s.Config).IsSet() && !objstore.IsS3(s.Continuous) && s.Cluster.Witness == ""
}

func (s *Service) parseContinuous() (err error) {
	s.RestoreOrigin = cmp.Or(strings.ToLower(strings.TrimSpace(s.RestoreOrigin)), OriginOwn)
	switch {
	case s.RestoreOrigin != OriginAny && s.RestoreOrigin != OriginOwn:
		return fmt.Errorf("--restore-origin=%s: use %s or %s", s.RestoreOrigin, OriginOwn, OriginAny)
	case s.EncryptTo != "" && s.Continuous == "" && s.Schedule == "":
		return errors.New("--backup-encrypt-to needs --continuous-backup or --snapshot-schedule")
	case s.RestoreIfEmpty && s.Continuous == "" && s.Schedule == "":
		return errors.New("--restore-if-empty needs --continuous-backup or --snapshot-schedule")
	case s.RestoreIfEmpty && s.keys.Encrypts() && s.IdentityFile == "":
		return errors.New("--restore-if-empty needs --backup-identity-file with a private key for --backup-encrypt-to: add it, or turn --restore-if-empty off")
	case s.RestoreIfEmpty && s.keys.Encrypts() && !s.keys.CanDecrypt():
		return fmt.Errorf("the private key in --backup-identity-file %s does not match --backup-encrypt-to, so it cannot restore "+
			"the backups: copy both key files again, from another server or from the keys that you saved", s.IdentityFile)
	case s.Continuous == "":
		return nil
	case isSwitch(s.Continuous):
		return switchError(continuousFlag, s.Continuous)
	case s.ContinuousInterval < 10*time.Millisecond || s.ContinuousLazyInterval < 0:
		return errors.New("--continuous-backup-interval must be at least 10ms, and --continuous-backup-lazy-interval positive")
	case s.ContinuousRetention < time.Hour:
		return fmt.Errorf("--continuous-backup-retention %s is too short: use at least 1h", s.ContinuousRetention)
	}
	s.logStore, err = objstore.Open(s.Continuous, S3Options(s.Host, &s.Config))
	return flagError(continuousFlag, err)
}

func (s *Service) parseSnapshots() (err error) {
	if s.Schedule == "" {
		if s.Dir != "" || s.Retention != DefaultRetention || s.strayS3() {
			return errors.New("--snapshot-dir, --snapshot-retention and --snapshot-s3-… need --snapshot-schedule, such as @daily; " +
				"--snapshot-s3-… also applies to a --continuous-backup or --witness in S3")
		}
		return nil
	}
	if s.schedule, err = scheduled.ParseSchedule(s.Schedule); err != nil {
		return flagError("--snapshot-schedule", err)
	}
	if s.retention, err = scheduled.ParseRetention(s.Retention); err != nil {
		return flagError("--snapshot-retention", err)
	}
	switch {
	case objstore.IsS3(s.Dir):
		s.snapshotStore, err = objstore.Open(s.Dir, S3Options(s.Host, &s.Config))
		return flagError("--snapshot-dir and --snapshot-s3-…", err)
	case s.strayS3():
		return errors.New("--snapshot-s3-… need --snapshot-dir=s3://bucket/prefix")
	case isSwitch(s.Dir):
		return switchError(snapshotDirFlag, s.Dir)
	case strings.Contains(s.Dir, "://"), objstore.ResemblesS3(s.Dir):
		return errors.New("--snapshot-dir: use a directory or s3://bucket/prefix")
	case s.Dir == "" && s.Location.Directory() == "":
		return errors.New("--snapshot-schedule needs --snapshot-dir in kine mode (KEELSON_SNAPSHOT_DIR), and where the data is not in a directory: " +
			"a directory that all instances share, or s3://bucket/prefix")
	}
	dir, err := filepath.Abs(cmp.Or(s.Dir, filepath.Join(s.DataDir, layout.Snapshots)))
	s.snapshotStore = objstore.Directory(dir)
	return flagError(snapshotDirFlag, err)
}

// isSwitch reports whether a location was meant to turn a backup on or off.
func isSwitch(location string) bool {
	return slices.Contains([]string{"true", "false", "on", "off", "yes", "no", "1", "0", "none"}, strings.ToLower(location))
}

func switchError(flag, location string) error {
	return fmt.Errorf("%s=%s: name a directory or an s3:// URL, or remove the flag; for a directory of that name, write ./%[2]s",
		flag, location)
}

// Warnings returns those about the settings. It opens no backup location.
func (s *Service) Warnings() (warnings []string) {
	const useTLS = " sent unencrypted: use an https:// URL for --snapshot-s3-endpoint"
	if s.exposes(s.snapshotStore) {
		warnings = append(warnings, "backups, with all data, are"+useTLS)
	}
	if s.exposes(s.logStore) {
		warnings = append(warnings, "the continuous backup, with all data, is"+useTLS)
	}
	if age := s.retention.Age; age > 0 && age < time.Hour {
		warnings = append(warnings, fmt.Sprintf("--snapshot-retention keeps backups for only %s, because m means minutes: "+
			"for months, write days, such as 180d", age))
	}
	if n := s.retention.Count; n >= 86400 { // a day in seconds
		warnings = append(warnings, fmt.Sprintf("--snapshot-retention %d is a number of backups: write %[1]ds if seconds are meant", n))
	}
	if s.IdentityFile != "" && s.keys.Encrypts() && !s.keys.CanDecrypt() {
		warnings = append(warnings, "--backup-identity-file has no private key for --backup-encrypt-to, so it cannot restore new backups")
	}
	return warnings
}

// flagError names the flag that an error is about, if there is an error.
func flagError(flag string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %s", flag, advice.Detail(err, objstore.ErrUsage))
}
