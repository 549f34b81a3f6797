package cmd

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
	"github.com/keelson-io/keelson/pkg/durable"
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

// Depending on the free space, the estimate refuses the restore, or a write fails.
func TestForcedRestoreOnFullDisk(t *testing.T) {
	t.Parallel()
	disk, s, file := statusDisk(t, "8m"), newKubeStore(t), t.TempDir()+"/s.db"
	for i := range 200 {
		s.put(fmt.Sprint(i), strings.Repeat("v", 2100))
	}
	mustRun(t, "snapshot", "save", file, "--endpoints="+s.endpoint)
	restore := "snapshot restore " + file + " --force --data-dir=" + disk + "/data"
	prints(t, exitOK, restore)
	old, err := os.ReadFile(disk + "/data/" + sqlitefile.DatabaseName)
	must(t, err)
	for free, cause := range map[int64]string{100 << 10: "MiB free", int64(len(old)) - 8<<10: "no space left"} {
		must(t, os.WriteFile(disk+"/other", nil, 0o600))
		all, err := durable.Free(disk)
		must(t, err)
		must(t, os.WriteFile(disk+"/other", make([]byte, all-free), 0o600))
		prints(t, exitFailed, restore, cause, "nothing was changed")
		if now, err := os.ReadFile(disk + "/data/" + sqlitefile.DatabaseName); err != nil || !bytes.Equal(now, old) {
			t.Errorf("with %d bytes free, the old data has changed: %v", free, err)
		}
	}
}
