package paced

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestKernelGetsSteps asks the kernel how much of a file is still waiting in memory, before any sync is due.
func TestKernelGetsSteps(t *testing.T) {
	waiting := func(file *os.File) int {
		var stat unix.Cachestat_t
		if err := unix.Cachestat(uint(file.Fd()), &unix.CachestatRange{}, &stat, 0); err != nil {
			t.Skipf("needs cachestat, of Linux 6.5: %v", err)
		}
		return int(stat.Dirty+stat.Writeback) * os.Getpagesize()
	}
	data, plain, file := make([]byte, syncBytes-1), newFile(t), newFile(t)
	_, err := plain.Write(data)
	testaid.Must(t, err)
	before := waiting(plain)
	testaid.Must(t, plain.Sync())
	if waiting(plain) >= before {
		t.Skip("needs a temporary directory on a disk, with the kernel's page cache")
	}
	_, err = NewWriter(file).Write(data)
	testaid.Must(t, err)
	if got := waiting(file); got > 2*stepBytes {
		t.Errorf("%d of %d bytes wait for the disk", got, len(data))
	}
}
