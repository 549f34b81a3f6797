package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestUnwritableDisk: a full disk can be checked, and a read-only one can be read as advised.
func TestUnwritableDisk(t *testing.T) {
	disk := t.TempDir()
	if err := unix.Mount("tmpfs", disk, "tmpfs", 0, "size=16m"); errors.Is(err, unix.EPERM) {
		t.Skip("only root may mount the small file system that this fills")
	} else if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Unmount(disk, 0) }() // otherwise the removal of the directory fails the test
	dir := filepath.Join(disk, "data")
	if err := restore(t, dir, "", driver.ClusterConfig{}, keys{1, "v"}, false); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(disk, "filler"), make([]byte, 16<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("filling the disk: %v", err)
	}
	if r, err := Place(dir).Check(t.Context(), nil); err != nil || len(r.Findings) > 0 {
		t.Errorf("Check on a full disk: %+v, %v", r, err)
	}

	if err := unix.Mount("", disk, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
		t.Fatal(err)
	}
	_, err := Place(dir).Source(t.Context(), driver.SourceOptions{Logger: testaid.NoLog()})
	if !errors.Is(err, unix.EROFS) || !strings.Contains(err.Error(), "copy the whole directory") {
		t.Fatalf("Source on a read-only disk: %v", err)
	}
	copied := filepath.Join(t.TempDir(), "data")
	if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	src, err := Place(copied).Source(t.Context(), driver.SourceOptions{Logger: testaid.NoLog()})
	if err == nil {
		err = src.Close()
	}
	if err != nil {
		t.Errorf("Source of the copy: %v", err)
	}
}
