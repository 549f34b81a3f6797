package embed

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
	"github.com/keelson-io/keelson/internal/format/bump"
	"github.com/keelson-io/keelson/pkg/backup"
	"github.com/keelson-io/keelson/pkg/datastore"
	"github.com/keelson-io/keelson/pkg/drivers"
)

// origin lets the backups notice that the server has started with new data after a loss.
func (b *backend) origin() *backup.Origin {
	server := b.set.place.String()
	switch {
	case b.set.Backup.Dir == "": // the backups are in the data directory
		server = ""
	case b.set.place.Directory() != "": // the instances of a database come and go, so their names do not count
		server = b.set.Name + "\x00" + server
	}
	return &backup.Origin{
		Server: server,
		Oldest: func(ctx context.Context) (int64, time.Time, error) {
			s, err := b.Serving(ctx)
			if err == nil {
				err = s.Fence(ctx) // a node that joins is empty until it has caught up
			}
			if err != nil {
				return 0, time.Time{}, err
			}
			return s.Oldest(ctx)
		},
		Revision: func() int64 {
			current, _ := b.newest().store.Revision()
			return current
		},
		Restore: b.set.restoreCommand,
		Newer:   b.newerBackup,
	}
}

// newerBackup returns the location of the continuous backup, unless a snapshot of the data with
// this ID and revision has more.
func (b *backend) newerBackup(ctx context.Context, id string, revision int64) string {
	bucket := b.set.continuous.bucket
	if bucket == nil {
		return ""
	}
	reaches, err := within(ctx, time.Minute, func(ctx context.Context) (bool, error) {
		found, err := continuous.Open(ctx, bucket, b.set.backupKeys)
		if err != nil {
			return false, err
		}
		return found.Reaches(ctx, id, revision)
	})
	switch {
	case errors.Is(err, continuous.ErrNoBackup):
	case err != nil:
		b.log.WithError(err).Warn("the continuous backup cannot be read, and may be newer than the snapshots: check it with keelson snapshot status before you restore a snapshot")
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
func (s *settings) restoreCommand(file string) string {
	var words []string
	add := func(name, value string) {
		if value != "" {
			words = append(words, name+"="+shellquote.Word(value))
		}
	}
	add("AWS_ENDPOINT_URL_S3", s.Backup.S3Endpoint)
	add("AWS_REGION", s.Backup.S3Region)
	add("AWS_CA_BUNDLE", absolute(s.Backup.S3CAFile))
	if strings.HasPrefix(strings.ToLower(s.Datastore), "postgres") {
		// They complete the URL. Without them, an operator's shell may replace another database.
		for _, name := range []string{"PGHOST", "PGHOSTADDR", "PGPORT", "PGDATABASE", "PGUSER", "PGSERVICE"} {
			add(name, os.Getenv(name))
		}
		for _, name := range []string{"PGSERVICEFILE", "PGSYSCONFDIR"} {
			add(name, absolute(os.Getenv(name)))
		}
	}
	words = append(words, "keelson snapshot restore", shellquote.Word(file))
	add("--backup-identity-file", absolute(s.Backup.IdentityFile))
	if s.Backup.IdentityFile == "" && (strings.HasSuffix(file, agekey.Suffix) || s.Backup.EncryptTo != "" && !strings.Contains(filepath.Base(file), ".db")) {
		words = append(words, `--backup-identity-file="${KEY_FILE:?set it to the file with the private key of the backup}"`)
	}
	add("--snapshot-s3-sse", s.Backup.S3SSE)
	dir, walDir := s.place.Directory(), ""
	switch {
	case dir != "":
		add("--datastore", "sqlite")
		add("--data-dir", dir)
	case drivers.Find(s.Datastore).HasSecret(s.Datastore):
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
		if c.InitialClusterToken != datastore.DefaultClusterToken {
			add("--initial-cluster-token", c.InitialClusterToken)
		}
	}
	command := strings.Join(words, " ") + " --force --bump-revision=" + by + " --mark-compacted"
	for _, path := range []string{dir, walDir} {
		if path != "" && os.Getuid() > 0 { // root may run the command, after the directory was moved away
			command += fmt.Sprintf(" && chown -R %d:%d %s", os.Getuid(), os.Getgid(), shellquote.Word(path+"/"))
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
