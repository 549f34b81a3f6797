package service

import (
	"os"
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
