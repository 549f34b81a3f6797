package witnessbucket

import (
	"slices"
	"strings"
	"testing"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/testaid"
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

func TestMountsIn(t *testing.T) {
	table, err := mountinfo.GetMountsFromReader(strings.NewReader(`1 0 8:1 / / rw - ext4 disk rw
2 1 0:2 / /mnt/a\040b rw - nfs share rw
3 1 0:3 / /mnt/a rw - nfs share rw
4 2 0:4 / /mnt/a\040b/c\134d rw - nfs share rw`), nil)
	testaid.Must(t, err)
	for location, want := range map[string]string{
		"/mnt/a b": "1 8:1,2 0:2,", "/mnt/a b/c": "1 8:1,2 0:2,", `/mnt/a b/c\d`: "1 8:1,2 0:2,4 0:4,", "/srv": "1 8:1,", "s3://bucket": "",
	} {
		if got := mountsIn(table, location); got != want {
			t.Errorf("%s: %q, want %q", location, got, want)
		}
	}
	if mountsOf("/proc/self") == mountsOf("/") {
		t.Error("this machine's mounts are not read")
	}
}
