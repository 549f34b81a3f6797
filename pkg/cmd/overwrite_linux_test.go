package cmd

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

func TestRestoreChecksWALDirIsWritable(t *testing.T) {
	from, _ := newData(t)
	work := shortDir(t)
	file, log, dir := filepath.Join(work, "s.db"), filepath.Join(work, "log"), filepath.Join(work, "data")
	mustRun(t, "snapshot", "save", file, "--data-dir", from)
	must(t, os.Mkdir(log, 0o555))
	must(t, os.Chmod(log, 0o555))
	must(t, os.Chmod(work, 0o777))
	if os.Geteuid() == 0 { // root may write everywhere
		runtime.LockOSThread() // the thread ends with the test
		must(t, unix.Setfsuid(4321))
		defer func() { must(t, unix.Setfsuid(0)) }()
	}
	refuses(t, "nothing was changed: --wal-dir "+log+" is not writable",
		"snapshot", "restore", file, "--name=a", "--initial-cluster=a=http://127.0.0.1:1", "--wal-dir", log, "--data-dir", dir)
	if _, err := os.Stat(dir); err == nil {
		t.Error("the data directory was created")
	}
}
