package service

import (
	"os"
	"syscall"
	"testing"
	"testing/fstest"

	"github.com/keelson-io/keelson/internal/testaid"
)

func TestCheckMounted(t *testing.T) {
	const fstab, unit = "etc/fstab", "etc/systemd/system/nas.mount"
	for _, c := range []struct {
		file, text, mounts string
		absent             bool
	}{
		{fstab, "/dev/a / ext4\nnas:/b /nas/ nfs nofail", "", true},
		{fstab, `nas:/b /nas/my\040site nfs`, "", true},
		{fstab, "/dev/a / ext4\n#nas:/b /nas nfs\nnas:/c /na nfs", "", false},
		{fstab, "/srv /nas none bind", "2 1 8:1 /srv /nas rw", false},
		{fstab, "nas:/b /nas nfs", "2 1 8:1 /nas /nas rw", true},
		{unit, "[Mount]\nWhere=/nas\n", "", true},
	} {
		root := t.TempDir()
		testaid.Must(t, os.CopyFS(root, fstest.MapFS{c.file: {Data: []byte(c.text)}, "proc/self/mountinfo": {Data: []byte(c.mounts)}}))
		if err := checkMounted(root, "/nas/my site/log"); (err != nil) != c.absent {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// TestDeadDisk: only a local disk can have died with the data. A share comes back.
func TestDeadDisk(t *testing.T) {
	const fstab, unit = "etc/fstab", "etc/systemd/system/nas.mount"
	for _, c := range []struct {
		file, text string
		dead       bool
	}{
		{fstab, "/dev/a / ext4\nnas:/b /nas nfs", false},
		{fstab, "//nas/b /nas cifs", false},
		{fstab, "UUID=1 /nas ext4 nofail", true},
		{unit, "[Mount]\nWhat=nas:/b\nWhere=/nas\n", false},
		{unit, "[Mount]\nWhat=/dev/sdb1\nWhere=/nas\n", true},
	} {
		root := t.TempDir()
		testaid.Must(t, os.CopyFS(root, fstest.MapFS{c.file: {Data: []byte(c.text)}}))
		if err := checkMounted(root, "/nas/snapshots"); err == nil || IsDeadDisk(err) != c.dead {
			t.Errorf("%+v: %v", c, err)
		}
	}
	for errno, dead := range map[syscall.Errno]bool{syscall.EIO: true, syscall.EACCES: false, syscall.ESTALE: false, syscall.ENOENT: false} {
		if isLost(&os.PathError{Err: errno}) != dead {
			t.Errorf("%v: want %v", errno, dead)
		}
	}
}
