package memberfile

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/testaid"
)

type rooted struct {
	system.OS
	root string
}

func (r rooted) Root() string { return r.root }

func TestHardware(t *testing.T) {
	idOf := func(id, mounts, resolver string) string {
		root := t.TempDir()
		for name, text := range map[string]string{"etc/machine-id": id, "proc/self/mounts": mounts, "etc/resolv.conf": resolver} {
			testaid.Must(t, os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o700))
			testaid.Must(t, os.WriteFile(filepath.Join(root, name), []byte(text), 0o600))
		}
		return Hardware(system.On(rooted{system.Host{}.OS(), root}), "/data").ID
	}
	const overlay, memory = "overlay / overlay", "tmpfs /etc/machine-id tmpfs"
	if idOf("a", "", "") == idOf("b", "", "") || idOf("a", overlay, "") == idOf("b", overlay, "") {
		t.Error("two machines have one ID")
	}
	if idOf("a", memory, "") != idOf("b", memory, "") {
		t.Error("an ID in memory makes each boot another machine")
	}
	if idOf("", "", "") != "" || idOf("a", "", "search keelson.svc.cluster.local") != "" {
		t.Error("a pod has an ID")
	}
}
