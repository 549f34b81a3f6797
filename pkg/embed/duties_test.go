package embed_test

import (
	"database/sql"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"
	logrustest "github.com/sirupsen/logrus/hooks/test"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

// dutyServer is an instance of a shared database.
type dutyServer struct {
	log  *logrustest.Hook
	conn *grpc.ClientConn
}

func startDutyServer(t *testing.T, url string, backup embed.BackupConfig) dutyServer {
	t.Helper()
	logger, hook := logrustest.NewNullLogger()
	s, err := embed.Start(t.Context(), embed.Config{
		DataDir: t.TempDir(), Datastore: url, ListenClientURLs: []string{"http://127.0.0.1:0"}, Backup: backup, Logger: logrus.NewEntry(logger),
	})
	testaid.Must(t, err)
	t.Cleanup(func() { testaid.Must(t, s.Close()) })
	conn, err := grpc.NewClient(strings.TrimPrefix(s.Endpoints()[0], "http://"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	testaid.Must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return dutyServer{hook, conn}
}

func (s dutyServer) hasLed() bool {
	return slices.ContainsFunc(s.log.AllEntries(), func(e *logrus.Entry) bool { return e.Message == "this instance expires leases" })
}

// TestBackupsMove: two of three instances lose their way to the backup, and the role goes to the third.
func TestBackupsMove(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, c := range map[string]struct {
		url    func(*testing.T) string
		backup func(dir string) embed.BackupConfig
	}{
		"continuous on PostgreSQL": {
			func(t *testing.T) string { return pgtest.ForTest(t).URL("postgres") },
			func(dir string) embed.BackupConfig { return embed.BackupConfig{Continuous: dir} },
		},
		"snapshots on MySQL": {
			func(t *testing.T) string { return mytest.ForTest(t).URL("d") },
			func(dir string) embed.BackupConfig { return embed.BackupConfig{Schedule: "@every 2s", Dir: dir} },
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url, share, mount := c.url(t), t.TempDir(), filepath.Join(t.TempDir(), "mount")
			testaid.Must(t, os.Symlink(share, mount))
			testaid.Must(t, os.Symlink(os.DevNull, mount+".broken"))
			first := startDutyServer(t, url, c.backup(mount+"/backup"))
			testaid.Eventually(t, "the first instance leads", first.hasLed)
			second, third := startDutyServer(t, url, c.backup(mount+"/backup")), startDutyServer(t, url, c.backup(share+"/backup"))
			testaid.Must(t, os.Rename(mount+".broken", mount))
			testaid.Eventually(t, "the third instance leads", third.hasLed)
			files := func() []string {
				all, _ := filepath.Glob(share + "/backup/[^.]*") // the pattern is valid
				return all
			}
			before := files()
			_, err := pb.NewKVClient(first.conn).Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
			testaid.Must(t, err)
			testaid.Eventually(t, "the backup continues", func() bool { return !slices.Equal(files(), before) })
			if second.hasLed() {
				t.Error("the role went to an instance that is just as sick")
			}
		})
	}
}

// TestLeaseExpiryMoves: the lessor can renew its claim, but cannot append to the log.
func TestLeaseExpiryMoves(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	db := pgtest.ForTest(t)
	sick := startDutyServer(t, db.URL("postgres", "application_name=sick"), embed.BackupConfig{})
	testaid.Eventually(t, "the first instance leads", sick.hasLed)
	leases := pb.NewLeaseClient(startDutyServer(t, db.URL("postgres"), embed.BackupConfig{}).conn)
	admin, err := sql.Open("pgx", db.URL("postgres"))
	testaid.Must(t, err)
	defer admin.Close()
	_, err = admin.Exec("ALTER TABLE keelson.log ADD CHECK (current_setting('application_name') <> 'sick')")
	testaid.Must(t, err)
	_, err = leases.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 2})
	testaid.Must(t, err)
	testaid.Eventually(t, "the lease expires, and no trial leaves one behind", func() bool {
		all, err := leases.LeaseLeases(t.Context(), &pb.LeaseLeasesRequest{})
		return err == nil && len(all.Leases) == 0
	})
}
