package witness

import (
	"context"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// localFileSystems have hard links, which a witness needs. FUSE may be local or remote.
var localFileSystems = []uint32{
	unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, unix.TMPFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC,
	unix.RAMFS_MAGIC, unix.BCACHEFS_SUPER_MAGIC, unix.NILFS_SUPER_MAGIC, unix.REISERFS_SUPER_MAGIC, unix.JFFS2_SUPER_MAGIC, unix.UDF_SUPER_MAGIC,
	0x2fc12fc1, // ZFS
	0x3153464a, // JFS
	0x24051905, // UBIFS
	0x7366746e, // NTFS
	0x482b,     // HFS+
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
