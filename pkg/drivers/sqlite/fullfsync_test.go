package sqlite

import (
	"path/filepath"
	"testing"
)

// Without the pragma, a commit on macOS ends in the disk's cache.
func TestFullFsync(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keelson.db")
	if err := create(path); err != nil {
		t.Fatal(err)
	}
	c, err := openConn(path)
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	if on, err := c.int("PRAGMA fullfsync"); on != 1 || err != nil {
		t.Errorf("fullfsync is %d, %v", on, err)
	}
}
