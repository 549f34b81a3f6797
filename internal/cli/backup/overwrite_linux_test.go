package backup_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestRestoreChecksWALDirIsWritable(t *testing.T) {
	from, _ := clitest.NewData(t)
	work := testaid.ShortDir(t)
	file, log, dir := filepath.Join(work, "s.db"), filepath.Join(work, "log"), filepath.Join(work, "data")
	clitest.MustRun(t, "snapshot", "save", file, "--data-dir", from)
	testaid.Must(t, os.Mkdir(log, 0o555))
	testaid.Must(t, os.Chmod(log, 0o555))
	testaid.Must(t, os.Chmod(work, 0o777))
	if os.Geteuid() == 0 { // root may write everywhere
		runtime.LockOSThread() // the thread ends with the test
		testaid.Must(t, unix.Setfsuid(4321))
		defer func() { testaid.Must(t, unix.Setfsuid(0)) }()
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
	disk, s, file := clitest.SmallDisk(t, "8m"), clitest.NewStore(t), t.TempDir()+"/s.db"
	for i := range 200 {
		s.Set(fmt.Sprint(i), strings.Repeat("v", 2100))
	}
	clitest.MustRun(t, "snapshot", "save", file, "--endpoints="+s.Endpoint)
	restore := "snapshot restore " + file + " --force --data-dir=" + disk + "/data"
	clitest.Prints(t, clitest.ExitOK, restore)
	old, err := os.ReadFile(disk + "/data/" + layout.Database)
	testaid.Must(t, err)
	for free, cause := range map[int64]string{100 << 10: "MiB free", int64(len(old)) - 8<<10: "no space left"} {
		testaid.Must(t, os.WriteFile(disk+"/other", nil, 0o600))
		all, err := durable.Free(disk)
		testaid.Must(t, err)
		testaid.Must(t, os.WriteFile(disk+"/other", make([]byte, all-free), 0o600))
		clitest.Prints(t, clitest.ExitFailed, restore, cause, "nothing was changed")
		if now, err := os.ReadFile(disk + "/data/" + layout.Database); err != nil || !bytes.Equal(now, old) {
			t.Errorf("with %d bytes free, the old data has changed: %v", free, err)
		}
	}
}
