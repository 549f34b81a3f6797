package durable_test

import (
	"bytes"
	"errors"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/base/durable"
)

func TestWriteAndRewrite(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if err := durable.Rewrite(path); err != nil {
		t.Errorf("Rewrite of no file: %v", err)
	}
	for _, size := range []int{0, 3, 1 << 20, 1<<20 + 5} {
		data := bytes.Repeat([]byte{7}, size)
		if err := durable.Write(path, data); err != nil {
			t.Fatalf("Write of %d bytes: %v", size, err)
		}
		if err := durable.Rewrite(path); err != nil {
			t.Fatalf("Rewrite of %d bytes: %v", size, err)
		}
		got, err := os.ReadFile(path)
		if err != nil || !bytes.Equal(got, data) {
			t.Errorf("%d bytes are read, %v; %d were written", len(got), err, size)
		}
	}
	entries, err := os.ReadDir(filepath.Dir(path))
	if err != nil || len(entries) != 1 {
		t.Errorf("%d files are left, %v; want one", len(entries), err)
	}
	if err := durable.Sync(path + ".not"); err == nil {
		t.Error("Sync of no file")
	}
}

// TestSyncDirectory: a file system that cannot sync directories is no error, and
// a file that cannot be synced is one.
func TestSyncDirectory(t *testing.T) {
	if err := durable.Sync(t.TempDir()); err != nil {
		t.Error(err)
	}
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has /proc, whose directories and files cannot be synced")
	}
	dir, err := os.Open("/proc/self")
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	if err := dir.Sync(); !durable.CannotSync(err) {
		t.Fatalf("it can be synced, or fails otherwise, so that nothing is tested: %v", err)
	}
	if err := durable.Sync("/proc/self"); err != nil {
		t.Error(err)
	}
	if err := durable.Sync("/proc/self/stat"); err == nil {
		t.Error("a file that was not synced is taken for durable")
	}
	if durable.CannotSync(syscall.EIO) {
		t.Error("an I/O error does not count")
	}
}

func TestRoom(t *testing.T) {
	dir := t.TempDir()
	free, err := durable.Free(filepath.Join(dir, "that", "is", "made", "later"))
	if err != nil || free <= 0 {
		t.Fatalf("%d bytes, %v", free, err)
	}
	if err := durable.CheckRoom(dir, 0, 0); err != nil {
		t.Error(err)
	}
	if err := durable.CheckRoom(dir, free/2, free); !errors.Is(err, durable.ErrRoom) {
		t.Errorf("half of it with all to stay free: %v", err)
	}
	if err := durable.CheckRoom(dir, 1, math.MaxInt64); err == nil || !strings.Contains(err.Error(), "about 1 MiB") {
		t.Errorf("the need is not rounded up: %v", err)
	}
}

func TestMatch(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "[a*]?\\")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	want := filepath.Join(dir, "1.wal")
	for _, path := range []string{want, filepath.Join(dir, "1.tmp")} {
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := durable.Match(dir, "*.wal"); err != nil || len(got) != 1 || got[0] != want {
		t.Errorf("%q, %v", got, err)
	}
	if got, err := durable.Match(filepath.Join(dir, "none"), "*"); err != nil || len(got) != 0 {
		t.Errorf("of no directory: %q, %v", got, err)
	}
}
