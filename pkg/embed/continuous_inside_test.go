package embed

import (
	"os"
	"path/filepath"
	"testing"
)

func TestRealPathOfMissingDirectory(t *testing.T) {
	t.Parallel()
	data, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(data, link); err != nil {
		t.Fatal(err)
	}
	if got, want := realPath(filepath.Join(link, "new", "backup")), filepath.Join(realPath(data), "new", "backup"); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
