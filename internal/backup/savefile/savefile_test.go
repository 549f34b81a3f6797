package savefile

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestSavesAtOnce: two saves write to the same file. The one that fails, or ends later,
// must not affect what the other has written, nor files with similar names.
func TestSavesAtOnce(t *testing.T) {
	file := filepath.Join(t.TempDir(), "a.db")
	testaid.Must(t, os.WriteFile(file+".part", []byte("somebody's"), 0o600))
	write := func(text string, during func()) error {
		_, err := Write(file, true, func(part *os.File) error {
			_, err := part.WriteString(text[:1])
			during()
			if err == nil {
				_, err = part.WriteString(text[1:])
			}
			return err
		})
		return err
	}
	testaid.Must(t, write("first", func() {
		testaid.Must(t, write("second", func() {}))
		if text, err := os.ReadFile(file); err != nil || string(text) != "second" {
			t.Errorf("the second has %q, %v", text, err)
		}
	}))
	if text, err := os.ReadFile(file); err != nil || string(text) != "first" {
		t.Errorf("the first has %q, %v", text, err)
	}
	broken := errors.New("broken")
	if _, err := Write(file, true, func(*os.File) error { return broken }); !errors.Is(err, broken) {
		t.Errorf("one that fails: %v", err)
	}
	files, err := os.ReadDir(filepath.Dir(file))
	if text, readErr := os.ReadFile(file + ".part"); string(text) != "somebody's" || readErr != nil || len(files) != 2 {
		t.Errorf("files %v, %v; %q, %v", files, err, text, readErr)
	}
}
