package witness

import (
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

func TestLocalFileSystems(t *testing.T) {
	for kind, want := range map[uint32]bool{
		unix.RAMFS_MAGIC: true, unix.BCACHEFS_SUPER_MAGIC: true, unix.NFS_SUPER_MAGIC: false, unix.SMB2_SUPER_MAGIC: false, unix.FUSE_SUPER_MAGIC: false,
	} {
		if slices.Contains(localFileSystems, kind) != want {
			t.Errorf("file system %#x: want local to be %v", kind, want)
		}
	}
}
