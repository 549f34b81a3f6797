package etcddir

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestMark(t *testing.T) {
	dir := t.TempDir()
	if Is(dir) {
		t.Error("an empty directory is taken for etcd's")
	}
	for range 2 {
		if err := Mark(dir); err != nil {
			t.Fatal(err)
		}
	}
	for _, part := range []string{"member/snap/db", "member/wal"} { // what installers look for
		if _, err := os.Stat(filepath.Join(dir, part)); err != nil {
			t.Error(err)
		}
	}
	if Is(dir) {
		t.Error("a directory of keelson's is taken for etcd's")
	}
	db := filepath.Join(dir, Database)
	if err := os.WriteFile(db, []byte("etcd's"), 0o600); err != nil {
		t.Fatal(err)
	}
	if !Is(dir) {
		t.Error("etcd's directory is not known")
	}
	if err := Mark(dir); err == nil || !strings.Contains(err.Error(), "move that data away") || !strings.Contains(err.Error(), "keelson snapshot restore") {
		t.Errorf("beside etcd's data: %v", err)
	}
	if data, err := os.ReadFile(db); err != nil || string(data) != "etcd's" {
		t.Errorf("etcd's database is overwritten: %q, %v", data, err)
	}
	if err := os.Remove(db); err != nil {
		t.Fatal(err)
	}
	if !Is(dir) {
		t.Error("etcd's directory is not known by its log")
	}
}
