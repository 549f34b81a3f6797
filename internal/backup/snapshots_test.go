package backup_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/snapshot/etcdfile"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestKilledInABackup kills the server while it writes a backup: no incomplete file may
// have the name of a backup, and the next start must delete the remains.
func TestKilledInABackup(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	place := filepath.Join(dir, "snapshots")
	args := []string{"--data-dir=" + dir, "--listen-client-urls=unix://" + dir + "/k.sock", "--snapshot-schedule=@every 1s", "--snapshot-retention=2"}
	p := clitest.StartProcess(t, dir, nil, args...)
	p.Says(clitest.Ready)
	c := clitest.Connect(t, "unix://"+dir+"/k.sock")
	value := strings.Repeat("v", 1<<20)
	for _, key := range strings.Split("abcdefghijklmnopqrst", "") {
		if _, err := c.Put(t.Context(), key, value); err != nil {
			t.Fatal(err)
		}
	}
	partial := func() []string {
		found, err := filepath.Glob(filepath.Join(place, ".keelson-*.partial", "*"))
		if err != nil {
			t.Fatal(err)
		}
		return found
	}
	for end := time.Now().Add(time.Minute); len(partial()) == 0; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("no backup is made")
		}
	}
	p.Signal(syscall.SIGKILL)
	p.Ends()
	left := len(partial())
	t.Logf("%d partial files are left", left)
	whole(t, place)

	p = clitest.StartProcess(t, dir, nil, args...)
	p.Says("backup done")
	p.Signal(syscall.SIGTERM)
	if code := p.Ends(); code != 0 {
		t.Errorf("exit code %d", code)
	}
	if whole(t, place) == 0 || len(partial()) != 0 {
		t.Errorf("%q are left", partial())
	}
}

// whole opens all backups at a place, and returns their number.
func whole(t *testing.T, place string) int {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(place, "keelson-*.db"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		file, err := etcdfile.Open(t.Context(), name, etcdfile.OpenOptions{})
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if err := file.Close(); err != nil {
			t.Error(err)
		}
	}
	entries, err := os.ReadDir(place)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		isBeacon := strings.HasSuffix(e.Name(), ".running")
		if e.Type().IsRegular() && !strings.HasSuffix(e.Name(), ".db") && !isBeacon && !lineage.IsRecord(e.Name()) {
			t.Errorf("%s is there", e.Name())
		}
	}
	return len(names)
}

// TestSaveOfNode: snapshot save reads the directory of a node only if its database has
// everything that is in its Raft log. After a crash, it may lack some.
func TestSaveOfNode(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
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
	old, err := os.ReadFile(filepath.Join(data, layout.Database))
	if err != nil {
		t.Fatal(err)
	}
	run("second", "third")
	if err := os.WriteFile(filepath.Join(data, layout.Database), old, 0o600); err != nil {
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
	if !strings.Contains(stderr, "would save the old data") {
		t.Errorf("a dry run of a restore over the node: %s", stderr)
	}
	run()
	if out, stderr, code := clitest.Run(t, nil, "snapshot", "save", file, "--data-dir="+data); code != clitest.ExitOK || !strings.Contains(out+stderr, "3 keys") {
		t.Errorf("after a restart: %d, %s%s", code, out, stderr)
	}
}
