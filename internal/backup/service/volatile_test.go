package service

import (
	"testing"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/testaid"
)

func TestIsVolatile(t *testing.T) {
	root := t.TempDir()
	testaid.WriteFiles(t, root, map[string]string{"proc/self/mountinfo": `1 0 0:1 / / rw - overlay overlay rw
2 1 8:1 /var/lib/kubelet/pods/1/volumes/kubernetes.io~empty-dir/data /pod rw - ext4 /dev/sda1 rw
3 2 8:2 / /pod/volume rw shared:1 - ext4 /dev/sdb rw
4 1 0:2 / /memory rw - tmpfs tmpfs rw
5 1 0:3 / /covered rw - tmpfs tmpfs rw
6 5 8:3 / /covered rw - xfs /dev/sdc rw
`})
	for dir, want := range map[string]bool{
		"/pod": true, "/pod/data": true, "/memory/data": true,
		"/pod/volume/data": false, "/pods": false, "/covered/data": false, "/data": false, "": false,
	} {
		if isVolatile(system.Rooted("a", root), dir) != want {
			t.Errorf("%q: want %t", dir, want)
		}
	}
}
