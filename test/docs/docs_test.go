// Package docs runs the commands of the documentation, and the example program of
// pkg/embed. runBy names the test of each page; some are in other packages.
package docs

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// TestLinesAreWrapped: the source of a page can be read without scrolling sideways. Only rows
// of tables cannot be wrapped.
func TestLinesAreWrapped(t *testing.T) {
	const longest = 140
	root, err := harness.Root()
	testaid.Must(t, err)
	testaid.Must(t, filepath.WalkDir(filepath.Join(root, "docs"), func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".md" {
			return err
		}
		text, err := os.ReadFile(path)
		for i, line := range strings.Split(string(text), "\n") {
			if n := utf8.RuneCountInString(line); n > longest && !strings.HasPrefix(line, "|") {
				t.Errorf("%s:%d has %d characters: wrap it", path, i+1, n)
			}
		}
		return err
	}))
}

func link(t testing.TB, from, to string) {
	t.Helper()
	testaid.Must(t, os.Link(from, to))
}
