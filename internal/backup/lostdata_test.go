package backup_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/jackc/pgx/v5"
	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestLostDataBesideBackups loses a server's data, and runs the restore command that it prints.
func TestLostDataBesideBackups(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	t.Run("directory", func(t *testing.T) {
		t.Parallel()
		loseAndRestore(t, nil, nil, "--snapshot-dir=the backups")
	})
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		loseAndRestore(t, nil, nil, "--snapshot-dir=the backups", "--name=a", "--initial-cluster=a=unix://"+testaid.ShortDir(t)+"/peer")
	})
	t.Run("S3", func(t *testing.T) {
		t.Parallel()
		backend := s3mem.New()
		testaid.Must(t, backend.CreateBucket("backups"))
		storage := httptest.NewServer(gofakes3.New(backend, gofakes3.WithLogger(gofakes3.DiscardLog())).Server())
		t.Cleanup(storage.Close)
		loseAndRestore(t, []string{"AWS_ACCESS_KEY_ID=key", "AWS_SECRET_ACCESS_KEY=secret"}, nil,
			"--snapshot-dir=s3://backups/production", "--snapshot-s3-endpoint="+storage.URL)
	})
	t.Run("PostgreSQL", func(t *testing.T) {
		t.Parallel()
		url := pgtest.ForTest(t).URL("postgres")
		loseAndRestore(t, []string{"KEELSON_DATASTORE=" + url}, func() {
			db, err := pgx.Connect(t.Context(), url)
			testaid.Must(t, err)
			_, err = db.Exec(t.Context(), "DROP SCHEMA keelson CASCADE")
			testaid.Must(t, errors.Join(err, db.Close(t.Context())))
		}, "--snapshot-dir=the backups")
	})
}

func loseAndRestore(t *testing.T, env []string, lose func(), args ...string) {
	dir, began := testaid.ShortDir(t), time.Now()
	endpoint := "unix://" + dir + "/k.sock"
	serve := func() (*clitest.Process, *clitest.Store) {
		p := clitest.StartProcess(t, dir, env, append(args, "--data-dir=data", "--listen-client-urls="+endpoint, "--snapshot-schedule=@every 1s", "--snapshot-retention=1")...)
		return p, &clitest.Store{T: t, Client: clitest.Connect(t, endpoint)}
	}
	stop := func(p *clitest.Process) {
		p.Signal(syscall.SIGTERM)
		p.Ends()
	}
	server, s := serve()
	s.Set("/k", "precious")
	server.Says(`-2-20`) // the backup of revision 2
	stop(server)
	testaid.Must(t, os.RemoveAll(filepath.Join(dir, "data")))
	if lose != nil {
		lose()
	}

	const warning = "started with new, empty data"
	server, s = serve()
	for range 3 {
		s.Set("/bootstrap", "x")
	}
	server.Says(warning)
	_, err := s.Compact(t.Context(), 4, clientv3.WithCompactPhysical())
	testaid.Must(t, err)
	stop(server)
	server, _ = serve()
	var line struct{ Backup, Restore string }
	testaid.Must(t, json.Unmarshal([]byte(server.Says(warning)), &line))
	server.Says("backup done")
	stop(server)
	if filepath.IsAbs(line.Backup) {
		clitest.Finds(t, filepath.Dir(line.Backup), "precious", "get", "/k")
		clitest.Finds(t, filepath.Dir(line.Backup)+"/*", "precious", "get", "/k", "--revision=2")
	}

	runLogged(t, dir, env, line.Restore)
	server, s = serve()
	if done := server.Says("backup done"); strings.Contains(done, "unconfirmed") {
		t.Errorf("after the restore: %s", done)
	}
	clitest.Finds(t, endpoint, "precious", "get", "/k")
	// A fixed bump would repeat these revisions after a second loss.
	if got, err := s.Get(t.Context(), "/k"); err != nil || got.Header.Revision < began.UnixMilli() {
		t.Errorf("the revision is not raised by the time: %v, %v", got, err)
	}
	stop(server)
}

// TestLostDataBesideBothBackups: the logged command restores whichever backup has the later write.
func TestLostDataBesideBothBackups(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	for _, newer := range []string{"continuous", "snapshots"} {
		t.Run(newer, func(t *testing.T) {
			t.Parallel()
			p := newSite(t)
			data, log := "--data-dir="+p.dir+"/data", p.dir+"/log"
			ships, snapshots := []string{data, "--continuous-backup=" + log}, []string{data, "--snapshot-dir=daily", "--snapshot-schedule=@every 1s"}
			both := append(ships, snapshots[1:]...)
			server, c := p.serve(both...)
			p.put(c, log, "a")
			server.Says(`-2-20`) // the snapshot of revision 2
			kill(server)
			if newer == "continuous" {
				server, c = p.serve(ships...)
				p.put(c, log, "b")
			} else {
				server, c = p.serve(snapshots...)
				_, err := c.Put(t.Context(), "b", "")
				testaid.Must(t, err)
				server.Says(`-3-20`)
			}
			kill(server)
			testaid.Must(t, os.RemoveAll(p.dir+"/data"))

			server, c = p.serve(both...)
			_, err := c.Put(t.Context(), "bootstrap", "") // its backup repeats a warning from before the server was ready
			testaid.Must(t, err)
			var line struct{ Restore string }
			testaid.Must(t, json.Unmarshal([]byte(server.Says("started with new, empty data")), &line))
			kill(server)
			runLogged(t, p.dir, nil, line.Restore)
			_, c = p.serve(both...)
			p.expect(c, "ab")
		})
	}
}

// runLogged runs a shell command from a server's log, in another directory.
func runLogged(t *testing.T, dir string, env []string, logged string) {
	shell := exec.Command("sh", "-c", fmt.Sprintf("keelson() { \"$0\" \"$@\"; }; %s", logged), os.Args[0])
	shell.Dir, shell.Env = t.TempDir(), append(clitest.Command(dir).Env, env...)
	if out, err := shell.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", logged, err, out)
	}
}
