package service

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/registry"
)

// newerBackup returns the location of the continuous backup, unless a snapshot of the data with
// this ID and revision has more.
func (s *Service) newerBackup(ctx context.Context, id string, revision int64) string {
	bucket := s.logStore
	if bucket == nil {
		return ""
	}
	reaches, err := within(ctx, time.Minute, func(ctx context.Context) (bool, error) {
		found, err := continuous.Open(ctx, bucket, s.keys)
		if err != nil {
			return false, err
		}
		return found.Reaches(ctx, id, revision)
	})
	switch {
	case errors.Is(err, continuous.ErrNoBackup):
	case err != nil:
		s.Log.WithError(err).Warn("the continuous backup cannot be read, and may be newer than the snapshots: check it with keelson snapshot status before you restore a snapshot")
	case reaches:
		return bucket.String()
	}
	return ""
}

// withSchema names the schema of a URL that cannot be shown. In kine's place, keelson adds
// that parameter itself, and without it a restore may replace another cluster's data.
func withSchema(datastore string) string {
	u, err := url.Parse(datastore)
	if err != nil || !u.Query().Has("schema") {
		return ""
	}
	return ", including schema=" + url.QueryEscape(u.Query().Get("schema"))
}

// restoreCommand returns the shell command that replaces this server's data with a backup.
func (s *Service) restoreCommand(file string) string {
	var words []string
	add := func(name, value string) {
		if value != "" {
			words = append(words, name+"="+shellquote.Word(value))
		}
	}
	add("AWS_ENDPOINT_URL_S3", s.S3Endpoint)
	add("AWS_REGION", s.S3Region)
	add("AWS_CA_BUNDLE", absolute(s.S3CAFile))
	add("KEELSON_SNAPSHOT_S3_ENV_FILE", absolute(s.S3EnvFile))
	if s.S3HostStyle {
		add("KEELSON_SNAPSHOT_S3_HOST_STYLE", "true")
	}
	if strings.HasPrefix(strings.ToLower(s.Datastore), "postgres") {
		// They complete the URL. Without them, an operator's shell may replace another database.
		for _, name := range []string{"PGHOST", "PGHOSTADDR", "PGPORT", "PGDATABASE", "PGUSER", "PGSERVICE"} {
			add(name, os.Getenv(name))
		}
		for _, name := range []string{"PGSERVICEFILE", "PGSYSCONFDIR"} {
			add(name, absolute(os.Getenv(name)))
		}
	}
	words = append(words, "keelson snapshot restore", shellquote.Path(file))
	add("--backup-identity-file", absolute(s.IdentityFile))
	if s.IdentityFile == "" && (strings.HasSuffix(file, agekey.Suffix) || s.EncryptTo != "" && !strings.Contains(filepath.Base(file), ".db")) {
		words = append(words, `--backup-identity-file="${KEY_FILE:?set it to the file with the private key of the backup}"`)
	}
	add("--snapshot-s3-sse", s.S3SSE)
	dir, walDir := s.Location.Directory(), ""
	switch {
	case dir != "":
		add("--datastore", "sqlite")
		add("--data-dir", dir)
	case registry.Find(s.Datastore).HasSecret(s.Datastore):
		words = append(words, `--datastore="${KEELSON_DATASTORE:?set it to the URL of the database`+withSchema(s.Datastore)+`}"`)
	default:
		add("--datastore", s.Datastore)
	}
	// The time exceeds the bump of an earlier restore of the same backup, and the writes since.
	by := strconv.FormatInt(bump.ByClock(), 10)
	if c := s.Cluster; c.InitialCluster != "" {
		if members, _ := c.Members(); len(members) > 1 { // nodes with different revisions refuse each other
			by = `"${BUMP:?set it to the same number on every node, such as ` + by + `}"`
		}
		walDir = absolute(c.WALDir)
		add("--name", s.Name)
		add("--initial-cluster", c.InitialCluster)
		add("--wal-dir", walDir)
		if c.InitialClusterToken != driver.DefaultClusterToken {
			add("--initial-cluster-token", c.InitialClusterToken)
		}
	}
	command := strings.Join(words, " ") + " --force --bump-revision=" + by + " --mark-compacted"
	for _, path := range []string{dir, walDir} {
		if path != "" && os.Getuid() > 0 { // root may run the command, after the directory was moved away
			command += fmt.Sprintf(" && chown -R %d:%d %s", os.Getuid(), os.Getgid(), shellquote.Path(path+"/"))
		}
	}
	return command
}

func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil && path != "" {
		return abs
	}
	return path
}
