package objstore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/s3config"
	"github.com/keelson-io/keelson/internal/testaid"
)

func TestMistypedBucketIsNoDirectory(t *testing.T) {
	for _, location := range []string{"s3:/backups/a", "S3:backups", "s3//backups/a"} {
		if _, err := Open(location, s3config.Options{}); !errors.Is(err, ErrUsage) {
			t.Errorf("%s: %v", location, err)
		}
	}
}

func TestNoHardLinks(t *testing.T) {
	for cause, want := range map[error]bool{syscall.EPERM: true, syscall.EIO: true, syscall.ENOTSUP: true, syscall.EEXIST: false} {
		if err := explainLink(cause); !errors.Is(err, cause) || strings.Contains(err.Error(), "hard links") != want {
			t.Errorf("%v: got %v", cause, err)
		}
	}
}

// TestDirectoryKeep: a file that is not durable under its name does not stay there.
func TestDirectoryKeep(t *testing.T) {
	path := testaid.FileOfSize(t, 8)
	t.Chdir(t.TempDir())
	// Names in "" are in the working directory, but "" itself cannot be synced.
	if err := Directory("").Keep(t.Context(), path, "backup"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Keep: %v", err)
	}
	if _, err := os.Stat("backup"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("it is there: %v", err)
	}
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("it was not renamed, so that nothing was tested: %v", err)
	}
}

// TestDirectoryTry: Try leaves no file, and removes that of an earlier Try that was
// killed.
func TestDirectoryTry(t *testing.T) {
	dir := Directory(t.TempDir())
	for range 2 {
		if err := dir.Try(t.Context()); err != nil {
			t.Fatal(err)
		}
		if entries, err := os.ReadDir(string(dir)); err != nil || len(entries) != 0 {
			t.Errorf("%q is there, %v", entries, err)
		}
		if err := os.WriteFile(filepath.Join(string(dir), tryFile), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDirectoryIsListedDuringMerge(t *testing.T) {
	dir := t.TempDir()
	testaid.Must(t, os.WriteFile(filepath.Join(dir, "log"), nil, 0o600))
	sizes, err := fileSizes(dir, func(path string) (fs.FileInfo, error) {
		_ = os.Rename(filepath.Join(dir, "log"), filepath.Join(dir, "merged")) // only the first one works
		return os.Stat(path)
	})
	if _, ok := sizes["merged"]; !ok || err != nil {
		t.Errorf("%v, %v", sizes, err)
	}
}
