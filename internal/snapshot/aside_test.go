package snapshot

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/base/durable"
)

// list returns the names of the files in dir.
func list(t *testing.T, dir string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

func TestAsideFile(t *testing.T) {
	beside, temporary := t.TempDir(), t.TempDir()
	t.Setenv("TMPDIR", temporary)
	for aside, want := range map[Aside]string{
		{}:               temporary,
		{Beside: beside}: beside,
		{Beside: filepath.Join(beside, "made", "later")}: beside,
	} {
		file, err := aside.File(1 << 10)
		if err != nil {
			t.Fatal(err)
		}
		if got := filepath.Dir(file.Name()); got != want || len(list(t, want)) > 0 {
			t.Errorf("%+v: in %s, where %q are", aside, got, list(t, want))
		}
		if err := file.Close(); err != nil {
			t.Error(err)
		}
	}
	t.Setenv("TMPDIR", filepath.Join(temporary, "none"))
	file, err := Aside{}.File(1)
	if err != nil {
		t.Fatalf("TMPDIR is not there: %v", err)
	}
	if err := file.Close(); err != nil {
		t.Error(err)
	}
	if _, err := (Aside{Beside: beside}).File(1 << 60); !errors.Is(err, durable.ErrRoom) || !strings.Contains(err.Error(), "TMPDIR") || !strings.Contains(err.Error(), beside) {
		t.Errorf("too much: %v", err)
	}
}

// TestAsideDatabase: only the owner can read a copy. The next copy removes one that a
// killed process has left.
func TestAsideDatabase(t *testing.T) {
	from, beside := t.TempDir(), t.TempDir()
	for _, name := range []string{"db", "db-wal"} {
		if err := os.WriteFile(filepath.Join(from, name), []byte(name), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	left := filepath.Join(beside, ".keelson-1.partial")
	if err := os.Mkdir(left, 0o700); err != nil {
		t.Fatal(err)
	}
	work, err := Aside{Beside: beside}.Database(filepath.Join(from, "db"), "copy")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(left); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("what was left is there: %v", err)
	}
	for path, mode := range map[string]fs.FileMode{"": 0o700, "copy": 0o600, "copy-wal": 0o600} {
		if info, err := os.Stat(filepath.Join(work.Dir, path)); err != nil || info.Mode().Perm() != mode {
			t.Errorf("%q: %v, %v", path, info, err)
		}
	}
	if err := work.Remove(); err != nil || len(list(t, beside)) > 0 {
		t.Errorf("%v; there are %q", err, list(t, beside))
	}
	if _, err := (Aside{Beside: beside}).Database(filepath.Join(from, "none"), "copy"); !errors.Is(err, fs.ErrNotExist) || len(list(t, beside)) > 0 {
		t.Errorf("of no database: %v; there are %q", err, list(t, beside))
	}
}
