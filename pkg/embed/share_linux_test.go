package embed

import (
	"fmt"
	"os"
	"os/exec"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
)

// TestHungShare mounts a FUSE file system that nobody serves, which hangs like NFS without its server.
func TestHungShare(t *testing.T) {
	t.Parallel()
	const inside = "TEST_OWN_MOUNTS"
	if os.Getenv(inside) == "" {
		if out, err := exec.Command("unshare", "--mount", "sh", "-c", ": </dev/fuse").CombinedOutput(); err != nil {
			t.Skipf("needs a mount namespace and /dev/fuse: %v: %s", err, out)
		}
		child := exec.Command("unshare", "--mount", os.Args[0], "-test.run=^TestHungShare$", "-test.timeout=2m")
		child.Env = append(os.Environ(), inside+"=1")
		if out, err := child.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	share := t.TempDir()
	device, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	testaid.Must(t, err)
	testaid.Must(t, unix.Mount("hung", share, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", device)))
	unmount := sync.OnceFunc(func() {
		testaid.Must(t, unix.Close(device))
		testaid.Must(t, unix.Unmount(share, unix.MNT_DETACH))
	})
	defer unmount()
	s, _ := start(t, Config{Backup: BackupConfig{Schedule: "@daily", Dir: share + "/snapshots", Continuous: share + "/log"}})
	revision := etcdtest.PutSome(t, clientOf(t, s), "a")
	testaid.Must(t, errorOf(s.reporter.Report(testaid.Context(t), false, "")))
	unmount()
	nodetest.AwaitShipped(t, share+"/log", revision)
}
