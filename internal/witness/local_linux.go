package witness

import (
	"context"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

var localFileSystems = []uint32{
	unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, unix.TMPFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC,
	0x2fc12fc1, // ZFS
}

// IsLocal reports whether location is known to be a directory that fails with this machine.
func IsLocal(ctx context.Context, location string) bool {
	local := make(chan bool, 1)
	go func() { // a share may hang
		var fs unix.Statfs_t
		local <- filepath.IsAbs(location) && unix.Statfs(location, &fs) == nil && slices.Contains(localFileSystems, uint32(fs.Type))
	}()
	select {
	case is := <-local:
		return is
	case <-ctx.Done():
		return false
	}
}
