package sqlite

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// TestFullSharedMemory fills the server's own /dev/shm after a start and before one, and follows the warning.
func TestFullSharedMemory(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	memory, program, keelson := t.TempDir(), filepath.Join(t.TempDir(), "keelson"), harness.KeelsonBinary(t)
	err := syscall.Mount("tmpfs", memory, "tmpfs", 0, "size=1m")
	if errors.Is(err, syscall.EPERM) {
		t.Skip("mounting a small tmpfs needs root")
	}
	testaid.Must(t, err)
	t.Cleanup(func() { testaid.Must(t, syscall.Unmount(memory, syscall.MNT_DETACH)) })
	const script = "#!/bin/sh\nexec unshare --mount sh -c 'umount -l /dev/shm; mount --bind %q /dev/shm && exec \"$@\"' sh %q \"$@\"\n"
	testaid.Must(t, os.WriteFile(program, fmt.Appendf(nil, script, memory, keelson), 0o700))
	srv := harness.StartProgram(t, harness.Keelson, program, "--datastore", "sqlite", "--lazy-sync=1m")
	c, filler := faults.NewClient(t, srv.Endpoint), filepath.Join(memory, "filler")
	fill := func() { _ = os.WriteFile(filler, make([]byte, 1<<20), 0o600) } // it ends with ENOSPC
	expectWarning := func(want bool) {
		t.Helper()
		_, err := c.Put(t.Context(), "/registry/events/a", strings.Repeat("x", 10_000))
		testaid.Must(t, err)
		out, _ := exec.CommandContext(t.Context(), keelson, "status", "--timeout=1m", "--endpoints="+srv.Endpoint).CombinedOutput() // the disk may be low
		if strings.Contains(string(out), "/dev/shm has run out of space") != want {
			t.Fatalf("want a warning: %t\n%s", want, out)
		}
	}
	expectWarning(false)
	fill()
	expectWarning(true)
	testaid.Must(t, os.Remove(filler))
	harness.Eventually(t, "the warning clears", func() bool { return strings.Contains(srv.Metrics(), "lazy_sync_degraded 0") })
	expectWarning(false)

	testaid.Must(t, srv.Stop())
	fill()
	srv.Restart()
	testaid.Must(t, os.Remove(filler))
	expectWarning(true)
	srv.Restart()
	expectWarning(false)
}
