package transfer

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// TestSavesAtOnce: two saves write to the same file. The one that fails, or ends later,
// must not affect what the other has written, nor files with similar names.
func TestSavesAtOnce(t *testing.T) {
	file := filepath.Join(t.TempDir(), "a.db")
	must(t, os.WriteFile(file+".part", []byte("somebody's"), 0o600))
	s := saveCommand{force: true}
	write := func(text string, during func()) error {
		_, err := s.write(file, func(part *os.File) error {
			_, err := part.WriteString(text[:1])
			during()
			if err == nil {
				_, err = part.WriteString(text[1:])
			}
			return err
		})
		return err
	}
	must(t, write("first", func() {
		must(t, write("second", func() {}))
		if text, err := os.ReadFile(file); err != nil || string(text) != "second" {
			t.Errorf("the second has %q, %v", text, err)
		}
	}))
	if text, err := os.ReadFile(file); err != nil || string(text) != "first" {
		t.Errorf("the first has %q, %v", text, err)
	}
	broken := errors.New("broken")
	if _, err := s.write(file, func(*os.File) error { return broken }); !errors.Is(err, broken) {
		t.Errorf("one that fails: %v", err)
	}
	files, err := os.ReadDir(filepath.Dir(file))
	if text, readErr := os.ReadFile(file + ".part"); string(text) != "somebody's" || readErr != nil || len(files) != 2 {
		t.Errorf("files %v, %v; %q, %v", files, err, text, readErr)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
