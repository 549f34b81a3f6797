package witnessbucket

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/storage/objstore"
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
	local, _ := objstore.Await(ctx, func() (bool, error) { // a share may hang
		var fs unix.Statfs_t
		return filepath.IsAbs(location) && unix.Statfs(location, &fs) == nil && slices.Contains(localFileSystems, uint32(fs.Type)), nil
	})
	return local
}

// mountsOf returns the mounts on the path to location, without accessing any of them.
func mountsOf(location string) string {
	table, _ := mountinfo.GetMounts(nil) // without it, the error advises a restart
	return mountsIn(table, location)
}

// mountsIn leaves out all other mounts: on a Kubernetes node, they change with every pod.
func mountsIn(table []*mountinfo.Info, location string) (found string) {
	for _, m := range table {
		if strings.HasPrefix(location+"/", strings.TrimSuffix(m.Mountpoint, "/")+"/") {
			found += fmt.Sprintf("%d %d:%d,", m.ID, m.Major, m.Minor)
		}
	}
	return found
}
