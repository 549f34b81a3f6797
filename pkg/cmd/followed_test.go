package cmd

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
	"go.uber.org/zap"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/archive"
	"github.com/keelson-io/keelson/pkg/auth"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/embed"
	"github.com/keelson-io/keelson/pkg/etcddir"
	"github.com/keelson-io/keelson/pkg/eventlog"
)

// serveDir starts a server with cfg's data, and a socket of its own unless cfg has one.
func serveDir(t *testing.T, cfg embed.Config) (*kubeStore, error) {
	t.Helper()
	if cfg.Logger = testaid.NoLog(); cfg.ListenClientURLs == nil {
		cfg.ListenClientURLs = []string{"unix://" + shortDir(t) + "/k.sock"}
	}
	server, err := embed.Start(t.Context(), cfg)
	if err != nil {
		return nil, err
	}
	s := &kubeStore{t: t, dir: cfg.DataDir, endpoint: cfg.ListenClientURLs[0], server: server}
	t.Cleanup(s.stop)
	s.Client = connect(t, s.endpoint)
	return s, nil
}

func mustServe(t *testing.T, cfg embed.Config) *kubeStore {
	t.Helper()
	s, err := serveDir(t, cfg)
	must(t, err)
	return s
}

func errOf(_ any, err error) error { return err }

// refuses runs a command that must fail with a message that contains text.
func refuses(t *testing.T, text string, args ...string) {
	t.Helper()
	if stdout, stderr, code := keelson(t, nil, args...); code == exitOK || !strings.Contains(stdout+stderr, text) {
		t.Fatalf("%v: exit code %d, want a failure with %q:\n%s%s", args, code, text, stdout, stderr)
	}
}

func (s *kubeStore) compactAll() {
	s.t.Helper()
	last, err := s.Put(s.t.Context(), "/last", "")
	must(s.t, err)
	must(s.t, errOf(s.Compact(s.t.Context(), last.Header.Revision, clientv3.WithCompactPhysical())))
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
		must(t, errors.Join(err, users.Apply(&records[0], func(int64) {})))
		dangling = append(dangling, records...)
	}
	alarm := eventlog.Record{Kind: eventlog.KindAlarmRaise, Member: 7, Alarm: 1}
	for advice, tt := range map[string]struct {
		records []eventlog.Record
		follow  func(*kubeStore)
	}{
		"never expires: delete it": {
			[]eventlog.Record{{Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: 2}, Key: []byte("k"), CreateRevision: 2, Version: 1, Lease: 5}},
			func(s *kubeStore) { s.remove("k") },
		},
		"etcdctl alarm disarm": {
			[]eventlog.Record{alarm, alarm},
			func(s *kubeStore) {
				must(t, errOf(s.AlarmDisarm(t.Context(), &clientv3.AlarmMember{})))
				s.compactAll()
			},
		},
		"correct its roles": {
			append(dangling, eventlog.Record{Kind: eventlog.KindRoleDelete, Key: []byte("r"), Version: 5}),
			func(s *kubeStore) { must(t, errOf(s.UserRevokeRole(t.Context(), "u", "r"))) },
		},
	} {
		dir := t.TempDir()
		log, err := sqlite.Open(t.Context(), sqlite.Options{Dir: dir, Logger: testaid.NoLog()})
		must(t, err)
		for i, r := range tt.records {
			r.Seq, r.Position = int64(i+1), eventlog.Position(i+1)
			must(t, log.Append(t.Context(), &eventlog.Batch{ID: eventlog.NewBatchID(), Base: r.Position - 1, Records: []eventlog.Record{r}}))
		}
		must(t, log.Close())
		refuses(t, advice, "check", "--data-dir", dir)
		s := mustServe(t, embed.Config{DataDir: dir})
		tt.follow(s)
		s.stop()
		if stdout, stderr, code := keelson(t, nil, "check", "--data-dir", dir); code != exitOK {
			t.Errorf("after %q: %s%s", advice, stdout, stderr)
		}
	}
}

// TestInTheWayAdvice: once the named file is moved away, the server starts with its data.
func TestInTheWayAdvice(t *testing.T) {
	t.Parallel()
	for advice, name := range map[string]string{"remove it or choose another path": "k.sock", "move the directory member away": "member"} {
		s := newKubeStore(t)
		s.put("/k", "kept")
		s.stop()
		dir := shortDir(t)
		cfg := embed.Config{DataDir: s.dir, ListenClientURLs: []string{"unix://" + dir + "/k.sock"}, ImportEtcd: true}
		path := filepath.Join(dir, name)
		if name == "member" {
			path = filepath.Join(s.dir, name)
			must(t, errors.Join(os.RemoveAll(path), os.Rename(filepath.Join(etcdDirectory(t), name), path)))
		} else {
			must(t, os.WriteFile(path, nil, 0o600))
		}
		if _, err := serveDir(t, cfg); err == nil || !strings.Contains(err.Error(), advice) {
			t.Fatalf("got %v, want %q", err, advice)
		}
		must(t, os.Rename(path, filepath.Join(dir, "away")))
		finds(t, mustServe(t, cfg).endpoint, "kept", "get", "/k")
	}
}

// etcdDirectory returns a data directory of etcd without its write-ahead log.
func etcdDirectory(t *testing.T) string {
	t.Helper()
	from, _ := newData(t)
	dir := t.TempDir()
	file := filepath.Join(dir, etcddir.Database)
	must(t, os.MkdirAll(filepath.Dir(file), 0o700))
	mustRun(t, "snapshot", "save", file, "--data-dir", from)
	return dir
}

func TestCopyEtcdDatabaseAdvice(t *testing.T) {
	t.Parallel()
	dir, to := etcdDirectory(t), t.TempDir()
	must(t, os.Mkdir(filepath.Join(dir, etcddir.Log), 0o700))
	file, copied := filepath.Join(dir, etcddir.Database), filepath.Join(t.TempDir(), "db")
	refuses(t, "copy it to another directory", "snapshot", "restore", file, "--skip-hash-check", "--data-dir", to)
	must(t, exec.CommandContext(t.Context(), "cp", file, copied).Run())
	mustRun(t, "snapshot", "restore", copied, "--skip-hash-check", "--data-dir", to)
	mustRun(t, "verify", copied, to)
}

func TestExportConflictAdvice(t *testing.T) {
	t.Parallel()
	from, to := newKubeStore(t), newKubeStore(t)
	from.put("/k", "v")
	must(t, errors.Join(errOf(from.RoleAdd(t.Context(), "ours")), errOf(to.RoleAdd(t.Context(), "theirs"))))
	args := []string{"export", "--from", from.endpoint, "--to", to.endpoint}
	refuses(t, "remove them there", args...)
	must(t, errOf(to.RoleDelete(t.Context(), "theirs")))
	mustRun(t, args...)
	must(t, errOf(to.RoleGet(t.Context(), "ours")))
	finds(t, to.endpoint, "v", "get", "/k")
}

func TestDeleteDamagedObjectAdvice(t *testing.T) {
	t.Parallel()
	s := newKubeStore(t)
	const key = "/registry/configmaps/shop/broken"
	s.object("/registry/configmaps/shop/sound", "v1", "ConfigMap", "", "") // a store without objects gives exit code 4
	s.put(key, `{"apiVersion":`)
	refuses(t, "shop/broken", "check", "--objects", "--from", s.endpoint)
	s.remove(key)
	mustRun(t, "check", "--objects", "--from", s.endpoint)
}

// TestLeakedPasswordAdvice: deleting and adding the user ends the old password and its watches.
func TestLeakedPasswordAdvice(t *testing.T) {
	t.Parallel()
	s, ctx := newKubeStore(t), t.Context()
	add := func(c *clientv3.Client, name, password string) {
		must(t, errors.Join(errOf(c.UserAdd(ctx, name, password)), errOf(c.UserGrantRole(ctx, name, "root"))))
	}
	login := func(name, password string) *clientv3.Client {
		c, err := clientv3.New(clientv3.Config{Endpoints: []string{s.endpoint}, Username: name, Password: password, Logger: zap.NewNop()})
		must(t, err)
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	add(s.Client, "root", "root")
	add(s.Client, "app", "leaked")
	must(t, errOf(s.AuthEnable(ctx)))
	root, thief := login("root", "root"), login("app", "leaked")
	watch := thief.Watch(ctx, "/k", clientv3.WithCreatedNotify())
	<-watch
	must(t, errOf(root.UserDelete(ctx, "app")))
	add(root, "app", "new")
	must(t, errOf(login("app", "new").Put(ctx, "/k", "secret")))
	if got := <-watch; len(got.Events) > 0 {
		t.Errorf("the watch got %v", got.Events)
	}
	if _, err := thief.Get(ctx, "/k"); err == nil {
		t.Error("the leaked password still works")
	}
}

// TestCopiedDirectoryAdvice: with another snapshot-id, a copy leaves the original's backups alone,
// and keeps working after these are removed.
func TestCopiedDirectoryAdvice(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	endpoint := "unix://" + dir + "/k.sock"
	backUp := func(data, revision string) {
		p := startProcess(t, dir, nil, "--data-dir="+data, "--listen-client-urls="+endpoint, "--snapshot-dir=backups", "--snapshot-schedule=@every 1s", "--snapshot-retention=1")
		p.says(ready)
		must(t, errOf(connect(t, endpoint).Put(t.Context(), "/k", data)))
		for line := ""; !strings.Contains(line, "-"+revision+"-20"); {
			line = p.says("backup done")
		}
		p.signal(syscall.SIGTERM)
		p.ends()
	}
	backUp("original", "2")
	originals, err := filepath.Glob(filepath.Join(dir, "backups", "keelson-*-2-*.db"))
	if err != nil || len(originals) == 0 {
		t.Fatalf("the backups are %q, %v", originals, err)
	}
	must(t, exec.CommandContext(t.Context(), "cp", "-a", dir+"/original", dir+"/copy").Run())
	must(t, os.WriteFile(filepath.Join(dir, "copy", sqlite.NameFile), []byte("0123456789abcdef\n"), 0o600))
	backUp("copy", "3")
	for _, path := range originals {
		must(t, os.Remove(path)) // it fails if the copy has removed it
	}
	backUp("copy", "4")
	finds(t, filepath.Join(dir, "backups"), "copy", "get", "/k")
}

// TestDamagedValueInHistory: a damaged value costs the history that value and nothing else, and
// a backup that has the value still counts as the same history.
func TestDamagedValueInHistory(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	data, endpoint := filepath.Join(dir, "data"), "unix://"+dir+"/k.sock"
	session := func(do func(*kubeStore)) {
		p := startProcess(t, dir, nil, "--data-dir="+data, "--listen-client-urls="+endpoint, "--history-retention=1h")
		p.says(ready)
		do(&kubeStore{t: t, Client: connect(t, endpoint), endpoint: endpoint})
		p.signal(syscall.SIGTERM)
		p.ends()
	}
	var backup string
	session(func(s *kubeStore) {
		s.put("/k", "first")
		s.put("/k", "second")
		s.compactAll()
		s.put("/k", "to be damaged")
		s.put("/k", "fourth")
		backup = s.save(t.TempDir(), 6, 1)
		s.put("/k", "fifth")
	})
	path := filepath.Join(data, sqlite.FileName)
	file, err := os.ReadFile(path)
	must(t, errors.Join(err, os.WriteFile(path, bytes.ReplaceAll(file, []byte("to be damaged"), []byte("has been hit!")), 0o600)))
	session((*kubeStore).compactAll)
	for revision, want := range map[string]string{"2": "first", "3": "second", "5": archive.LostValue, "6": "fourth"} {
		finds(t, data, want, "get", "/k", "--revision="+revision)
	}
	finds(t, data, "fourth", "get", "/k", "--revision=6", "--from="+backup)

	_, stderr, _ := keelson(t, nil, "snapshot", "restore", backup, "--data-dir", data, "--force", "--dry-run")
	if !strings.Contains(stderr, "deletes the retained history") {
		t.Errorf("a restore would delete the history without a warning: %s", stderr)
	}
}
