package backup_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestSnapshotThereAndBack(t *testing.T) {
	dir, keys := clitest.NewData(t)
	work := t.TempDir()
	file, again := filepath.Join(work, "a.db"), filepath.Join(work, "b.db")
	out := clitest.MustRun(t, "snapshot", "save", file, "--data-dir", dir)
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
		if err := json.Unmarshal([]byte(clitest.MustRun(t, "snapshot", "status", file, "-w", "json")), s); err != nil {
			t.Fatal(err)
		}
	}
	status(file, &first)
	if first.TotalKey != int64(keys) || first.CompactRevision != 60 || first.Leases != 1 || !first.Checksum || first.Version != "3.6.0" {
		t.Errorf("status: %+v; want %d keys", first, keys)
	}
	to := filepath.Join(work, "data")
	if out := clitest.MustRun(t, "snapshot", "restore", file, "--data-dir", to, "--dry-run"); !strings.Contains(out, " is intact: ") || !strings.Contains(out, fmt.Sprintf("%d keys", keys)) {
		t.Errorf("dry run: %s", out)
	}
	if _, err := os.Stat(to); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a dry run has made something: %v", err)
	}
	clitest.MustRun(t, "snapshot", "restore", file, "--data-dir", to)
	clitest.MustRun(t, "snapshot", "save", again, "--datastore", "sqlite://"+to)
	status(again, &second)
	if first != second {
		t.Errorf("there and back: %+v, want %+v", second, first)
	}
	clitest.MustRun(t, "snapshot", "restore", file, "--data-dir", to, "--force", "--bump-revision=1000", "--mark-compacted")
	clitest.MustRun(t, "snapshot", "save", again, "--force", "--data-dir", to)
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
	dir, _ := clitest.NewData(t)
	work := t.TempDir()
	file := filepath.Join(work, "a.db")
	clitest.MustRun(t, "snapshot", "save", file, "--data-dir", dir)
	text := filepath.Join(work, "text")
	if err := os.WriteFile(text, []byte("no snapshot at all"), 0o600); err != nil {
		t.Fatal(err)
	}
	absent, link := filepath.Join(work, "absent"), filepath.Join(work, "link")
	testaid.Must(t, os.Symlink(file, link))
	for _, c := range []struct {
		args []string
		want string
		code int
	}{
		{[]string{}, "name a command: keelson snapshot save, list, status, restore or retire", clitest.ExitUsage},
		{[]string{"sav", "x"}, `unknown command "sav"`, clitest.ExitUsage},
		{[]string{"save"}, "name one file", clitest.ExitUsage},
		{[]string{"save", ""}, "name one file", clitest.ExitUsage},
		{[]string{"save", "x", "y"}, "name one file", clitest.ExitUsage},
		{[]string{"restore"}, "name one file", clitest.ExitUsage},
		{[]string{"status"}, "name one file", clitest.ExitUsage},
		{[]string{"save", file, "--data-dir", dir}, file + " already exists", clitest.ExitFailed},
		{[]string{"save", work, "--force", "--data-dir", dir}, work + " is a directory", clitest.ExitFailed},
		{[]string{"save", absent + "/", "--data-dir", dir}, "is a directory", clitest.ExitFailed},
		{[]string{"save", link, "--force", "--data-dir", dir}, "not a regular file", clitest.ExitFailed},
		{[]string{"save", absent, "--data-dir", work}, "not a data directory of keelson", clitest.ExitFailed},
		{[]string{"save", absent, "--data-dir", dir, "--endpoints", "http://127.0.0.1:1"}, "use only one kind", clitest.ExitUsage},
		{[]string{"save", absent, "--endpoints", "a,b"}, "name only one server", clitest.ExitUsage},
		{[]string{"save", absent, "--endpoints", "unix://" + work + "/none.sock", "--dial-timeout=100ms"}, "none.sock", clitest.ExitFailed},
		{[]string{"save", filepath.Join(absent, "x"), "--data-dir", dir}, "the directory " + absent + " does not exist: create it first", clitest.ExitFailed},
		{[]string{"save", "-", "--data-dir", dir}, "cannot go to stdout", clitest.ExitFailed},
		{[]string{"status", text}, "it is text", clitest.ExitFailed},
		{[]string{"status", file, "-w", "xml"}, "use text, json, simple", clitest.ExitUsage},
		{[]string{"status", absent}, "no such file", clitest.ExitFailed},
		{[]string{"restore", text, "--data-dir", absent}, "it is text", clitest.ExitFailed},
		{[]string{"restore", file, "--data-dir", dir}, "has data already: nothing was changed; --force replaces it", clitest.ExitFailed},
		{[]string{"restore", dir, "--data-dir", absent}, "is not a file in etcd's format", clitest.ExitUsage},
		{[]string{"restore", file, "--data-dir", absent, "--bump-revision=3"}, "belong together", clitest.ExitUsage},
		{[]string{"restore", file, "--data-dir", absent, "--bump-revision=18446744073709551615", "--mark-compacted"}, "too large", clitest.ExitUsage},
		{[]string{"restore", file, "--data-dir", absent, "--bump-revision=9223372036854775807", "--mark-compacted"}, "cannot be raised", clitest.ExitFailed},
		{[]string{"restore", file, "--data-dir", absent, "--initial-advertise-peer-urls=http://a:1"}, "add --initial-cluster", clitest.ExitUsage},
		{[]string{"restore", file, "--datastore=postgres://x/y", "--initial-cluster=default=http://a:1"}, "for SQLite", clitest.ExitUsage},
		{[]string{"restore", file, "--datastore=mongo://x/y"}, `no driver "mongo`, clitest.ExitUsage},
		{[]string{"restore", file, "--data-dir", absent, "--initial-cluster=default=http://a:1", "--initial-advertise-peer-urls=http://b:1"}, "they must be the same", clitest.ExitUsage},
	} {
		out, errs, code := clitest.Run(t, nil, append([]string{"snapshot"}, c.args...)...)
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
	dir, _ := clitest.NewData(t)
	work := t.TempDir()
	file := filepath.Join(work, "a.db")
	if _, errs, code := clitest.Run(t, []string{"KEELSON_DATA_DIR=" + dir}, "snapshot", "save", file, "--offline"); code != clitest.ExitOK {
		t.Fatal(errs)
	}
	yaml := filepath.Join(work, "keelson.yaml")
	to := filepath.Join(work, "data")
	if err := os.WriteFile(yaml, []byte("data-dir: "+to+"\nlisten-client-urls: unix:///k.sock\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	clitest.MustRun(t, "snapshot", "restore", file, "--config-file", yaml)
	if _, err := os.Stat(filepath.Join(to, layout.Database)); err != nil {
		t.Error(err)
	}
	_, errs, code := clitest.Run(t, []string{"ETCDCTL_ENDPOINTS=unix://" + work + "/ours.sock", "ETCDCTL_DIAL_TIMEOUT=50ms"}, "snapshot", "save", file+"2")
	if code != clitest.ExitFailed || !strings.Contains(errs, "ours.sock") {
		t.Errorf("exit code %d, %s", code, errs)
	}
}

// TestTypedDirectory: if a directory is given on the command line, no variable or
// configuration file may select another place, whose data would then be read or replaced.
func TestTypedDirectory(t *testing.T) {
	here, keys := clitest.NewData(t)
	there := t.TempDir()
	work := t.TempDir()
	file, yaml := filepath.Join(work, "a.db"), filepath.Join(work, "keelson.yaml")
	clitest.MustRun(t, "snapshot", "save", file, "--data-dir", here)
	testaid.Must(t, os.WriteFile(yaml, []byte("datastore: sqlite://"+there+"\n"), 0o600))
	for _, args := range [][]string{
		{"snapshot", "restore", file, "--force"}, {"snapshot", "restore", file, "--dry-run"}, {"snapshot", "save", file + "2"}, {"check"},
	} {
		args = append(args, "--data-dir", here)
		for _, datastore := range []string{"sqlite://" + there, "postgres://127.0.0.1:1/none"} {
			if out, errs, code := clitest.Run(t, []string{"KEELSON_DATASTORE=" + datastore}, args...); code != clitest.ExitUsage || out != "" || !strings.Contains(errs, "add --datastore=sqlite") {
				t.Errorf("KEELSON_DATASTORE=%s keelson %q: exit code %d, %s%s", datastore, args, code, out, errs)
			}
		}
		if _, errs, code := clitest.Run(t, nil, append(args, "--config-file", yaml)...); code != clitest.ExitUsage || !strings.Contains(errs, "add --datastore=sqlite") {
			t.Errorf("keelson %q with a file: exit code %d, %s", args, code, errs)
		}
	}
	out, errs, code := clitest.Run(t, []string{"KEELSON_DATASTORE=postgres://127.0.0.1:1/none"}, "check", "--data-dir", here, "--datastore=sqlite")
	if code != clitest.ExitOK || !strings.Contains(out, fmt.Sprintf("%d keys", keys)) {
		t.Errorf("the way out: exit code %d, %s%s", code, out, errs)
	}
	if _, errs, code := clitest.Run(t, []string{"KEELSON_DATASTORE=sqlite://"}, "check", "--data-dir", here); code != clitest.ExitOK {
		t.Errorf("a variable that names no other place: %s", errs)
	}
}

func TestSnapshotHelp(t *testing.T) {
	for _, command := range [][]string{{"snapshot"}, {"snapshot", "save"}, {"snapshot", "status"}, {"snapshot", "restore"}} {
		out := clitest.MustRun(t, append(command, "--help")...)
		if !strings.Contains(out, "Examples:\n  ") || !strings.Contains(out, "keelson snapshot") {
			t.Errorf("%q --help: %s", command, out)
		}
	}
}
