package backup_test

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/storage/etcddir"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/embed"
)

// serveDir starts a server with cfg's data, and a socket of its own unless cfg has one.
func serveDir(t *testing.T, cfg embed.Config) (*clitest.Store, error) {
	t.Helper()
	if cfg.Logger = testaid.NoLog(); cfg.ListenClientURLs == nil {
		cfg.ListenClientURLs = []string{"unix://" + testaid.ShortDir(t) + "/k.sock"}
	}
	server, err := embed.Start(t.Context(), cfg)
	if err != nil {
		return nil, err
	}
	s := &clitest.Store{T: t, Dir: cfg.DataDir, Endpoint: cfg.ListenClientURLs[0], Server: server}
	t.Cleanup(s.Stop)
	s.Client = clitest.Connect(t, s.Endpoint)
	return s, nil
}

func mustServe(t *testing.T, cfg embed.Config) *clitest.Store {
	t.Helper()
	s, err := serveDir(t, cfg)
	testaid.Must(t, err)
	return s
}

// refuses runs a command that must fail with a message that contains text.
func refuses(t *testing.T, text string, args ...string) {
	t.Helper()
	if stdout, stderr, code := clitest.Run(t, nil, args...); code == clitest.ExitOK || !strings.Contains(stdout+stderr, text) {
		t.Fatalf("%v: exit code %d, want a failure with %q:\n%s%s", args, code, text, stdout, stderr)
	}
}

// TestCheckAdvice: after the advice for a finding, check finds nothing.
func TestCheckAdvice(t *testing.T) {
	t.Parallel()
	var users auth.State
	var dangling []eventlog.Record
	for _, change := range []func() ([]eventlog.Record, error){
		func() ([]eventlog.Record, error) { return users.AddUser("u", nil, true) },
		func() ([]eventlog.Record, error) { return users.AddRole("r") },
		func() ([]eventlog.Record, error) { return users.GrantRole("u", "r") },
	} {
		records, err := change()
		testaid.Must(t, errors.Join(err, users.Apply(&records[0], func(int64) {})))
		dangling = append(dangling, records...)
	}
	alarm := eventlog.Record{Kind: eventlog.KindAlarmRaise, Member: 7, Alarm: 1}
	for advice, tt := range map[string]struct {
		records []eventlog.Record
		follow  func(*clitest.Store)
	}{
		"never expires: delete it": {
			[]eventlog.Record{{Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: 2}, Key: []byte("k"), CreateRevision: 2, Version: 1, Lease: 5}},
			func(s *clitest.Store) { s.Remove("k") },
		},
		"etcdctl alarm disarm": {
			[]eventlog.Record{alarm, alarm},
			func(s *clitest.Store) {
				testaid.Must(t, clitest.ErrOf(s.AlarmDisarm(t.Context(), &clientv3.AlarmMember{})))
				s.CompactAll()
			},
		},
		"correct its roles": {
			append(dangling, eventlog.Record{Kind: eventlog.KindRoleDelete, Key: []byte("r"), Version: 5}),
			func(s *clitest.Store) { testaid.Must(t, clitest.ErrOf(s.UserRevokeRole(t.Context(), "u", "r"))) },
		},
	} {
		dir := t.TempDir()
		log, err := sqlite.Open(t.Context(), sqlite.Options{Dir: dir, Logger: testaid.NoLog()})
		testaid.Must(t, err)
		for i, r := range tt.records {
			r.Seq, r.Position = int64(i+1), eventlog.Position(i+1)
			testaid.Must(t, log.Append(t.Context(), &eventlog.Batch{ID: eventlog.NewBatchID(), Base: r.Position - 1, Records: []eventlog.Record{r}}))
		}
		testaid.Must(t, log.Close())
		refuses(t, advice, "check", "--data-dir", dir)
		s := mustServe(t, embed.Config{DataDir: dir})
		tt.follow(s)
		s.Stop()
		if stdout, stderr, code := clitest.Run(t, nil, "check", "--data-dir", dir); code != clitest.ExitOK {
			t.Errorf("after %q: %s%s", advice, stdout, stderr)
		}
	}
}

// TestInTheWayAdvice: once the named file is moved away, the server starts with its data.
func TestInTheWayAdvice(t *testing.T) {
	t.Parallel()
	for advice, name := range map[string]string{"remove it or choose another path": "k.sock", "move the directory member away": "member"} {
		s := clitest.NewStore(t)
		s.Set("/k", "kept")
		s.Stop()
		dir := testaid.ShortDir(t)
		cfg := embed.Config{DataDir: s.Dir, ListenClientURLs: []string{"unix://" + dir + "/k.sock"}, ImportEtcd: true}
		path := filepath.Join(dir, name)
		if name == "member" {
			path = filepath.Join(s.Dir, name)
			testaid.Must(t, errors.Join(os.RemoveAll(path), os.Rename(filepath.Join(etcdDirectory(t), name), path)))
		} else {
			testaid.Must(t, os.WriteFile(path, nil, 0o600))
		}
		if _, err := serveDir(t, cfg); err == nil || !strings.Contains(err.Error(), advice) {
			t.Fatalf("got %v, want %q", err, advice)
		}
		testaid.Must(t, os.Rename(path, filepath.Join(dir, "away")))
		clitest.Finds(t, mustServe(t, cfg).Endpoint, "kept", "get", "/k")
	}
}

// etcdDirectory returns a data directory of etcd without its write-ahead log.
func etcdDirectory(t *testing.T) string {
	t.Helper()
	from, _ := clitest.NewData(t)
	dir := t.TempDir()
	file := filepath.Join(dir, etcddir.Database)
	testaid.Must(t, os.MkdirAll(filepath.Dir(file), 0o700))
	clitest.MustRun(t, "snapshot", "save", file, "--data-dir", from)
	return dir
}

func TestCopyEtcdDatabaseAdvice(t *testing.T) {
	t.Parallel()
	dir, to := etcdDirectory(t), t.TempDir()
	testaid.Must(t, os.Mkdir(filepath.Join(dir, etcddir.Log), 0o700))
	file, copied := filepath.Join(dir, etcddir.Database), filepath.Join(t.TempDir(), "db")
	refuses(t, "copy it to another directory", "snapshot", "restore", file, "--skip-hash-check", "--data-dir", to)
	testaid.Must(t, exec.CommandContext(t.Context(), "cp", file, copied).Run())
	clitest.MustRun(t, "snapshot", "restore", copied, "--skip-hash-check", "--data-dir", to)
	clitest.MustRun(t, "verify", copied, to)
}

func TestDeleteDamagedObjectAdvice(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	const key = "/registry/configmaps/shop/broken"
	s.Object("/registry/configmaps/shop/sound", "v1", "ConfigMap", "", "") // a store without objects gives exit code 4
	s.Set(key, `{"apiVersion":`)
	refuses(t, "shop/broken", "check", "--objects", "--from", s.Endpoint)
	s.Remove(key)
	clitest.MustRun(t, "check", "--objects", "--from", s.Endpoint)
}

// TestLeakedPasswordAdvice: deleting and adding the user ends the old password and its watches.
func TestLeakedPasswordAdvice(t *testing.T) {
	t.Parallel()
	s, ctx := clitest.NewStore(t), t.Context()
	add := func(c *clientv3.Client, name, password string) {
		testaid.Must(t, errors.Join(clitest.ErrOf(c.UserAdd(ctx, name, password)), clitest.ErrOf(c.UserGrantRole(ctx, name, "root"))))
	}
	login := func(name, password string) *clientv3.Client {
		return etcdtest.Connect(t, clientv3.Config{Endpoints: []string{s.Endpoint}, Username: name, Password: password})
	}
	add(s.Client, "root", "root")
	add(s.Client, "app", "leaked")
	testaid.Must(t, clitest.ErrOf(s.AuthEnable(ctx)))
	root, thief := login("root", "root"), login("app", "leaked")
	watch := thief.Watch(ctx, "/k", clientv3.WithCreatedNotify())
	<-watch
	testaid.Must(t, clitest.ErrOf(root.UserDelete(ctx, "app")))
	add(root, "app", "new")
	testaid.Must(t, clitest.ErrOf(login("app", "new").Put(ctx, "/k", "secret")))
	if got := <-watch; len(got.Events) > 0 {
		t.Errorf("the watch got %v", got.Events)
	}
	if _, err := thief.Get(ctx, "/k"); err == nil {
		t.Error("the leaked password still works")
	}
}

// TestCopiedDirectory: a copy leaves the original's backups alone,
// and keeps working after these are removed.
func TestCopiedDirectory(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	endpoint := "unix://" + dir + "/k.sock"
	backUp := func(data, revision string) {
		p := clitest.StartProcess(t, dir, nil, "--data-dir="+data, "--listen-client-urls="+endpoint, "--snapshot-dir=backups", "--snapshot-schedule=@every 1s", "--snapshot-retention=1")
		p.Says(clitest.Ready)
		testaid.Must(t, clitest.ErrOf(clitest.Connect(t, endpoint).Put(t.Context(), "/k", data)))
		for line := ""; !strings.Contains(line, "-"+revision+"-20"); {
			line = p.Says("backup done")
		}
		p.Signal(syscall.SIGTERM)
		p.Ends()
	}
	backUp("original", "2")
	originals, err := filepath.Glob(filepath.Join(dir, "backups", "keelson-*-2-*.db"))
	if err != nil || len(originals) == 0 {
		t.Fatalf("the backups are %q, %v", originals, err)
	}
	testaid.Must(t, exec.CommandContext(t.Context(), "cp", "-a", dir+"/original", dir+"/copy").Run())
	backUp("copy", "3")
	testaid.Must(t, os.Remove(originals[len(originals)-1])) // it fails if the copy has removed it
	backUp("copy", "4")
	clitest.Finds(t, filepath.Join(dir, "backups"), "copy", "get", "/k")
}

// TestDamagedValueInHistory: a damaged value costs the history that value and nothing else, and
// a backup that has the value still counts as the same history.
func TestDamagedValueInHistory(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	data, endpoint := filepath.Join(dir, "data"), "unix://"+dir+"/k.sock"
	session := func(do func(*clitest.Store)) {
		p := clitest.StartProcess(t, dir, nil, "--data-dir="+data, "--listen-client-urls="+endpoint, "--history-retention=1h")
		p.Says(clitest.Ready)
		do(&clitest.Store{T: t, Client: clitest.Connect(t, endpoint), Endpoint: endpoint})
		p.Signal(syscall.SIGTERM)
		p.Ends()
	}
	var backup string
	session(func(s *clitest.Store) {
		s.Set("/k", "first")
		s.Set("/k", "second")
		s.CompactAll()
		s.Set("/k", "to be damaged")
		s.Set("/k", "fourth")
		backup = s.Save(t.TempDir(), 6, 1)
		s.Set("/k", "fifth")
	})
	path := filepath.Join(data, layout.Database)
	file, err := os.ReadFile(path)
	testaid.Must(t, errors.Join(err, os.WriteFile(path, bytes.ReplaceAll(file, []byte("to be damaged"), []byte("has been hit!")), 0o600)))
	session((*clitest.Store).CompactAll)
	for revision, want := range map[string]string{"2": "first", "3": "second", "5": archive.LostValue, "6": "fourth"} {
		clitest.Finds(t, data, want, "get", "/k", "--revision="+revision)
	}
	clitest.Finds(t, data, "fourth", "get", "/k", "--revision=6", "--from="+backup)

	_, stderr, _ := clitest.Run(t, nil, "snapshot", "restore", backup, "--data-dir", data, "--force", "--dry-run")
	if !strings.Contains(stderr, "deletes the retained history") {
		t.Errorf("a restore would delete the history without a warning: %s", stderr)
	}
}
