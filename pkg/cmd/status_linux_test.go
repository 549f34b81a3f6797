package cmd

import (
	"errors"
	"os"
	"syscall"
	"testing"
)

func TestStatusOfDisk(t *testing.T) {
	t.Parallel()
	disk := shortDir(t)
	if err := syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=32m"); errors.Is(err, syscall.EPERM) {
		t.Skip("the right to mount a small file system (CAP_SYS_ADMIN) is missing")
	} else {
		must(t, err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(disk, syscall.MNT_DETACH) })
	w := newWatched(t, "--data-dir="+disk+"/data")
	settles(t, exitOK, w.status, allWell)
	must(t, os.WriteFile(disk+"/other", make([]byte, 26<<20), 0o600))
	settles(t, exitFailed, w.status, "has only", "remove other programs' files")
	if err := os.WriteFile(disk+"/more", make([]byte, 8<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("filling the disk: %v", err)
	}
	settles(t, exitFailed, w.status, "is full", "Writes resume", "!disarm")
	must(t, errors.Join(os.Remove(disk+"/other"), os.Remove(disk+"/more")))
	settles(t, exitOK, w.status, allWell)
	must(t, errOf(connect(t, w.endpoint).Put(t.Context(), "k", "v")))
}
