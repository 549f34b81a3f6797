package paced

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/testaid"
)

// expectSteps writes to a file, and asks the kernel how much of it is still waiting in memory, before any sync is due.
// stored is the file that holds the pages.
func expectSteps(t *testing.T, file, stored *os.File) {
	waiting := func(file *os.File) int {
		var stat unix.Cachestat_t
		if err := unix.Cachestat(uint(file.Fd()), &unix.CachestatRange{}, &stat, 0); err != nil {
			t.Skipf("needs cachestat, of Linux 6.5: %v", err)
		}
		return int(stat.Dirty+stat.Writeback) * os.Getpagesize()
	}
	data, plain := make([]byte, syncBytes-1), newFile(t)
	_, err := plain.Write(data)
	testaid.Must(t, err)
	before := waiting(plain)
	testaid.Must(t, plain.Sync())
	if waiting(plain) >= before {
		t.Skip("needs a temporary directory on a disk, with the kernel's page cache")
	}
	_, err = NewWriter(file).Write(data)
	testaid.Must(t, err)
	if got := waiting(stored); got > 2*stepBytes {
		t.Errorf("%d of %d bytes wait for the disk", got, len(data))
	}
}

func TestKernelGetsSteps(t *testing.T) {
	file := newFile(t)
	expectSteps(t, file, file)
}

// TestOverlayGetsSteps covers a container without a volume, and a read-only root with a writable layer.
func TestOverlayGetsSteps(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"lower", "upper", "work", "merged"} {
		testaid.Must(t, os.Mkdir(filepath.Join(dir, name), 0o700))
	}
	// The mount's namespace lasts until the shell's input is closed.
	holder := exec.Command("unshare", "--map-root-user", "--mount", "sh", "-c",
		"mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work,userxattr overlay merged && echo mounted && cat; chmod 700 work/*")
	holder.Dir = dir
	input, err := holder.StdinPipe()
	testaid.Must(t, err)
	output, err := holder.StdoutPipe()
	testaid.Must(t, err)
	if err := holder.Start(); err != nil {
		t.Skipf("needs unshare: %v", err)
	}
	defer func() {
		_ = input.Close()
		_ = holder.Wait()
	}()
	if _, err := fmt.Fscanln(output, new(string)); err != nil {
		t.Skip("needs user namespaces, and a temporary directory that can be the upper layer of an overlay")
	}
	file, err := os.Create(fmt.Sprintf("/proc/%d/cwd/merged/file", holder.Process.Pid))
	testaid.Must(t, err)
	defer file.Close()
	stored, err := os.Open(filepath.Join(dir, "upper", "file"))
	testaid.Must(t, err)
	defer stored.Close()
	expectSteps(t, file, stored)
}
