package listing

import (
	"errors"
	"os"
	"syscall"
	"testing"
)

func TestGlob(t *testing.T) {
	dir := t.TempDir()
	if err := errors.Join(os.WriteFile(dir+"/file", nil, 0o600), os.Symlink("loop", dir+"/loop")); err != nil {
		t.Fatal(err)
	}
	for pattern, want := range map[string]struct {
		names int
		err   error
	}{"f*": {1, nil}, "missing/*": {0, nil}, "file/*": {0, nil}, "loop/*": {0, syscall.ELOOP}} {
		if names, err := Glob(os.DirFS(dir), pattern); len(names) != want.names || !errors.Is(err, want.err) {
			t.Errorf("%s: %q, %v", pattern, names, err)
		}
	}
}
