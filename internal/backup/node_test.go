package backup_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
)

// TestSaveOfNode: snapshot save reads the directory of a node only if its database has
// everything that is in its Raft log. After a crash, it may lack some.
func TestSaveOfNode(t *testing.T) {
	dir := clitest.ShortDir(t)
	data, file := filepath.Join(dir, "data"), filepath.Join(dir, "snapshot.db")
	run := func(keys ...string) {
		p := clitest.StartProcess(t, dir, nil, "--name=a", "--data-dir="+data, "--listen-client-urls=unix://"+dir+"/c",
			"--initial-cluster=a=unix://"+dir+"/p", "--heartbeat-interval=20", "--election-timeout=200")
		p.Says(clitest.Ready)
		for _, key := range keys {
			if _, err := clitest.Connect(t, "unix://"+dir+"/c").Put(t.Context(), key, "v"); err != nil {
				t.Fatal(err)
			}
		}
		p.Signal(syscall.SIGTERM)
		if code := p.Ends(); code != clitest.ExitOK {
			t.Fatalf("exit code %d", code)
		}
	}
	run("first")
	old, err := os.ReadFile(filepath.Join(data, sqlite.FileName))
	if err != nil {
		t.Fatal(err)
	}
	run("second", "third")
	if err := os.WriteFile(filepath.Join(data, sqlite.FileName), old, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"snapshot", "save", file, "--data-dir=" + data}, {"export", "--from=" + data, "--to=" + file}} {
		out, stderr, code := clitest.Run(t, nil, args...)
		if code != clitest.ExitFailed || !strings.Contains(stderr, "its Raft log has 2 writes that its database lacks") {
			t.Errorf("%v: %d, %s%s", args, code, out, stderr)
		}
		if _, err := os.Stat(file); !os.IsNotExist(err) {
			t.Errorf("%v has written a snapshot: %v", args, err)
		}
	}
	_, location := stoppedBackup(t)
	_, stderr, _ := clitest.Run(t, nil, "snapshot", "restore", location, "--force", "--dry-run", "--data-dir="+data)
	if !strings.Contains(stderr, "keep no copy, because the last writes of this node are only in its Raft log") {
		t.Errorf("a dry run of a restore over the node: %s", stderr)
	}
	run()
	if out, stderr, code := clitest.Run(t, nil, "snapshot", "save", file, "--data-dir="+data); code != clitest.ExitOK || !strings.Contains(out+stderr, "3 keys") {
		t.Errorf("after a restart: %d, %s%s", code, out, stderr)
	}
}
