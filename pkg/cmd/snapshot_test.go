package cmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/store"
)

// keelson runs a command in this process.
func keelson(t *testing.T, environ []string, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	var out, errs bytes.Buffer
	root := newRoot(args, environ)
	root.SetArgs(args)
	root.SetOut(&out)
	root.SetErr(&errs)
	code = report(root.ExecuteContext(t.Context()), &errs)
	return out.String(), errs.String(), code
}

func mustRun(t *testing.T, args ...string) string {
	t.Helper()
	out, errs, code := keelson(t, nil, args...)
	if code != exitOK {
		t.Fatalf("keelson %s: exit code %d, %s", strings.Join(args, " "), code, errs)
	}
	return out
}

// newData creates a data directory with a history: keys that were changed, deleted and
// created again, before and after a compaction, and a lease.
func newData(t *testing.T) (dir string, keys int) {
	t.Helper()
	dir = t.TempDir()
	log, err := sqlite.Open(t.Context(), sqlite.Options{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	s, err := store.Open(t.Context(), log, store.Options{})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx, store.Listener{}) }()
	_, err = s.LeaseGrant(ctx, 7, 100)
	for i := range 120 {
		key := []byte(fmt.Sprint(i % 7))
		if i%5 == 0 {
			_, e := s.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key})
			err = errors.Join(err, e)
		} else {
			_, e := s.Put(ctx, &pb.PutRequest{Key: key, Value: []byte("value"), Lease: int64(7 * (i % 2))})
			err = errors.Join(err, e)
		}
		if i == 60 {
			current, _ := s.Revision()
			_, e := s.Compact(ctx, &pb.CompactionRequest{Revision: current})
			err = errors.Join(err, e)
		}
	}
	keys = s.Keys()
	cancel()
	if err = errors.Join(err, <-done, log.Close()); err != nil {
		t.Fatal(err)
	}
	return dir, keys
}

func TestSnapshotThereAndBack(t *testing.T) {
	dir, keys := newData(t)
	work := t.TempDir()
	file, again := filepath.Join(work, "a.db"), filepath.Join(work, "b.db")
	out := mustRun(t, "snapshot", "save", file, "--data-dir", dir)
	if want := fmt.Sprintf("compacted 60, %d keys", keys); !strings.Contains(out, "saved "+file) || !strings.Contains(out, want) {
		t.Errorf("save: %s; want %q", out, want)
	}
	type fileStatus struct {
		Hash, Revision, TotalKey, TotalSize, CompactRevision, Versions, Leases int64
		Version                                                                string
		Checksum                                                               bool
	}
	var first, second fileStatus
	status := func(file string, s *fileStatus) {
		t.Helper()
		if err := json.Unmarshal([]byte(mustRun(t, "snapshot", "status", file, "-w", "json")), s); err != nil {
			t.Fatal(err)
		}
	}
	status(file, &first)
	if first.TotalKey != int64(keys) || first.CompactRevision != 60 || first.Leases != 1 || !first.Checksum || first.Version != "3.6.0" {
		t.Errorf("status: %+v; want %d keys", first, keys)
	}
	to := filepath.Join(work, "data")
	if out := mustRun(t, "snapshot", "restore", file, "--data-dir", to, "--dry-run"); !strings.Contains(out, " is intact: ") || !strings.Contains(out, fmt.Sprintf("%d keys", keys)) {
		t.Errorf("dry run: %s", out)
	}
	if _, err := os.Stat(to); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a dry run has made something: %v", err)
	}
	mustRun(t, "snapshot", "restore", file, "--data-dir", to)
	mustRun(t, "snapshot", "save", again, "--datastore", "sqlite://"+to)
	status(again, &second)
	if first != second {
		t.Errorf("there and back: %+v, want %+v", second, first)
	}
	mustRun(t, "snapshot", "restore", file, "--data-dir", to, "--force", "--bump-revision=1000", "--mark-compacted")
	mustRun(t, "snapshot", "save", again, "--force", "--data-dir", to)
	status(again, &second)
	if second.Revision != first.Revision+1000 || second.CompactRevision != second.Revision || second.TotalKey != first.TotalKey || second.Versions != first.TotalKey {
		t.Errorf("raised: %+v, from %+v", second, first)
	}
	entries, err := os.ReadDir(work)
	if err != nil || len(entries) != 3 {
		t.Errorf("files %v, %v", entries, err)
	}
}

func TestSnapshotRefused(t *testing.T) {
	dir, _ := newData(t)
	work := t.TempDir()
	file := filepath.Join(work, "a.db")
	mustRun(t, "snapshot", "save", file, "--data-dir", dir)
	text := filepath.Join(work, "text")
	if err := os.WriteFile(text, []byte("no snapshot at all"), 0o600); err != nil {
		t.Fatal(err)
	}
	absent, link := filepath.Join(work, "absent"), filepath.Join(work, "link")
	must(t, os.Symlink(file, link))
	for _, c := range []struct {
		args []string
		want string
		code int
	}{
		{[]string{}, "name a command: keelson snapshot save, status or restore", exitUsage},
		{[]string{"sav", "x"}, `unknown command "sav"`, exitUsage},
		{[]string{"save"}, "name one file", exitUsage},
		{[]string{"save", ""}, "name one file", exitUsage},
		{[]string{"save", "x", "y"}, "name one file", exitUsage},
		{[]string{"restore"}, "name one file", exitUsage},
		{[]string{"status"}, "name one file", exitUsage},
		{[]string{"save", file, "--data-dir", dir}, file + " already exists", exitFailed},
		{[]string{"save", work, "--force", "--data-dir", dir}, work + " is a directory", exitFailed},
		{[]string{"save", absent + "/", "--data-dir", dir}, "is a directory", exitFailed},
		{[]string{"save", link, "--force", "--data-dir", dir}, "not a regular file", exitFailed},
		{[]string{"save", absent, "--data-dir", work}, "not a data directory of keelson", exitFailed},
		{[]string{"save", absent, "--data-dir", dir, "--endpoints", "http://127.0.0.1:1"}, "use only one kind", exitUsage},
		{[]string{"save", absent, "--endpoints", "a,b"}, "name only one server", exitUsage},
		{[]string{"save", absent, "--endpoints", "unix://" + work + "/none.sock", "--dial-timeout=100ms"}, "none.sock", exitFailed},
		{[]string{"save", filepath.Join(absent, "x"), "--data-dir", dir}, "the directory " + absent + " does not exist: create it first", exitFailed},
		{[]string{"save", "-", "--data-dir", dir}, "cannot go to stdout", exitFailed},
		{[]string{"status", text}, "it is text", exitFailed},
		{[]string{"status", file, "-w", "xml"}, "--write-out xml: use simple", exitUsage},
		{[]string{"status", absent}, "no such file", exitFailed},
		{[]string{"restore", text, "--data-dir", absent}, "it is text", exitFailed},
		{[]string{"restore", file, "--data-dir", dir}, "has data already: nothing was changed; --force replaces it", exitFailed},
		{[]string{"restore", dir, "--data-dir", absent}, "is not a file in etcd's format", exitUsage},
		{[]string{"restore", file, "--data-dir", absent, "--bump-revision=3"}, "belong together", exitUsage},
		{[]string{"restore", file, "--data-dir", absent, "--bump-revision=18446744073709551615", "--mark-compacted"}, "too large", exitUsage},
		{[]string{"restore", file, "--data-dir", absent, "--bump-revision=9223372036854775807", "--mark-compacted"}, "cannot be raised", exitFailed},
		{[]string{"restore", file, "--data-dir", absent, "--initial-advertise-peer-urls=http://a:1"}, "add --initial-cluster", exitUsage},
		{[]string{"restore", file, "--datastore=postgres://x/y", "--initial-cluster=default=http://a:1"}, "for SQLite", exitUsage},
		{[]string{"restore", file, "--datastore=mongo://x/y"}, `no driver "mongo`, exitUsage},
		{[]string{"restore", file, "--data-dir", absent, "--initial-cluster=default=http://a:1", "--initial-advertise-peer-urls=http://b:1"}, "they must be the same", exitUsage},
	} {
		out, errs, code := keelson(t, nil, append([]string{"snapshot"}, c.args...)...)
		if code != c.code || out != "" || strings.Count(errs, "\n") != 1 || !strings.HasPrefix(errs, "keelson: ") || !strings.Contains(errs, c.want) {
			t.Errorf("%q: exit code %d, %q, %q; want %d and %q", c.args, code, out, errs, c.code, c.want)
		}
		if _, err := os.Stat(absent); !errors.Is(err, os.ErrNotExist) {
			t.Fatalf("%q has made something", c.args)
		}
	}
}

// TestSnapshotEnvironment: the place of the data can come from the same variables as for
// the server.
func TestSnapshotEnvironment(t *testing.T) {
	dir, _ := newData(t)
	work := t.TempDir()
	file := filepath.Join(work, "a.db")
	if _, errs, code := keelson(t, []string{"KEELSON_DATA_DIR=" + dir}, "snapshot", "save", file, "--offline"); code != exitOK {
		t.Fatal(errs)
	}
	yaml := filepath.Join(work, "keelson.yaml")
	to := filepath.Join(work, "data")
	if err := os.WriteFile(yaml, []byte("data-dir: "+to+"\nlisten-client-urls: unix:///k.sock\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	mustRun(t, "snapshot", "restore", file, "--config-file", yaml)
	if _, err := os.Stat(filepath.Join(to, sqlite.FileName)); err != nil {
		t.Error(err)
	}
	_, errs, code := keelson(t, []string{"ETCDCTL_ENDPOINTS=unix://" + work + "/ours.sock", "ETCDCTL_DIAL_TIMEOUT=50ms"}, "snapshot", "save", file+"2")
	if code != exitFailed || !strings.Contains(errs, "ours.sock") {
		t.Errorf("exit code %d, %s", code, errs)
	}
}

// TestTypedDirectory: if a directory is given on the command line, no variable or
// configuration file may select another place, whose data would then be read or replaced.
func TestTypedDirectory(t *testing.T) {
	here, keys := newData(t)
	there := t.TempDir()
	work := t.TempDir()
	file, yaml := filepath.Join(work, "a.db"), filepath.Join(work, "keelson.yaml")
	mustRun(t, "snapshot", "save", file, "--data-dir", here)
	must(t, os.WriteFile(yaml, []byte("datastore: sqlite://"+there+"\n"), 0o600))
	for _, args := range [][]string{
		{"snapshot", "restore", file, "--force"}, {"snapshot", "restore", file, "--dry-run"}, {"snapshot", "save", file + "2"}, {"check"},
	} {
		args = append(args, "--data-dir", here)
		for _, datastore := range []string{"sqlite://" + there, "postgres://127.0.0.1:1/none"} {
			if out, errs, code := keelson(t, []string{"KEELSON_DATASTORE=" + datastore}, args...); code != exitUsage || out != "" || !strings.Contains(errs, "add --datastore=sqlite") {
				t.Errorf("KEELSON_DATASTORE=%s keelson %q: exit code %d, %s%s", datastore, args, code, out, errs)
			}
		}
		if _, errs, code := keelson(t, nil, append(args, "--config-file", yaml)...); code != exitUsage || !strings.Contains(errs, "add --datastore=sqlite") {
			t.Errorf("keelson %q with a file: exit code %d, %s", args, code, errs)
		}
	}
	out, errs, code := keelson(t, []string{"KEELSON_DATASTORE=postgres://127.0.0.1:1/none"}, "check", "--data-dir", here, "--datastore=sqlite")
	if code != exitOK || !strings.Contains(out, fmt.Sprintf("%d keys", keys)) {
		t.Errorf("the way out: exit code %d, %s%s", code, out, errs)
	}
	if _, errs, code := keelson(t, []string{"KEELSON_DATASTORE=sqlite://"}, "check", "--data-dir", here); code != exitOK {
		t.Errorf("a variable that names no other place: %s", errs)
	}
}

func TestSnapshotHelp(t *testing.T) {
	for _, command := range [][]string{{"snapshot"}, {"snapshot", "save"}, {"snapshot", "status"}, {"snapshot", "restore"}} {
		out := mustRun(t, append(command, "--help")...)
		if !strings.Contains(out, "Examples:\n  ") || !strings.Contains(out, "keelson snapshot") {
			t.Errorf("%q --help: %s", command, out)
		}
	}
}
