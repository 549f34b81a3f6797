package harness

import (
	"os"
	"path/filepath"
	"testing"
)

// TestToolsAreStatic: the Helm tests run etcdctl in an image without a C library. Only kine needs cgo.
func TestToolsAreStatic(t *testing.T) {
	dir := t.TempDir()
	const fakeGo = "#!/bin/sh\nprintf %s \"$CGO_ENABLED\" >\"$3\"\n" // go build -o FILE
	if err := os.WriteFile(filepath.Join(dir, "go"), []byte(fakeGo), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	t.Setenv("KEELSON_CACHE", dir)
	t.Setenv("CGO_ENABLED", "1")
	for name, want := range map[string]string{"etcd": "0", "etcdctl": "0", "etcdutl": "0", "kine": "1"} {
		if got, err := os.ReadFile(Tool(t, name)); err != nil || string(got) != want {
			t.Errorf("%s was built with CGO_ENABLED=%s, want %s (%v)", name, got, want, err)
		}
	}
}
