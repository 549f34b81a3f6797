package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// reference matches `path`, `path TestName`, `TestName` and `/subtest`, each with an optional
// subtest. A reference without a path continues the one before it.
var reference = regexp.MustCompile("`(?:((?:bench|docs|internal|pkg|test)/[^` ]+) ?)?(Test\\w+)?(?:/([^` ]+))?`")

// TestLists checks that the files and tests named in test/advice.md and test/claims.md exist.
func TestLists(t *testing.T) {
	t.Parallel()
	root, err := harness.Root()
	testaid.Must(t, err)
	for _, list := range []string{"test/advice.md", "test/claims.md"} {
		for row := range strings.Lines(docspage.Read(t, list)) {
			if !strings.HasPrefix(row, "| ") || strings.HasSuffix(row, " by |\n") {
				continue
			}
			_, cells, _ := strings.Cut(row, " | ") // the first cell is prose
			references := reference.FindAllStringSubmatch(cells, -1)
			if len(references) == 0 {
				t.Errorf("%s: this row names no file or test: %s", list, row)
			}
			var path string
			for _, r := range references {
				if r[1] != "" {
					path = filepath.Join(root, r[1])
				}
				if !exists(t, path, r[2], r[3]) {
					t.Errorf("%s: %s does not exist", list, r[0])
				}
			}
		}
	}
}

// exists reports whether path exists and has the test and the subtest. Both may be empty.
func exists(t *testing.T, path, test, subtest string) bool {
	if _, err := os.Stat(path); err != nil {
		return false
	}
	files, err := filepath.Glob(filepath.Join(path, "*_test.go"))
	testaid.Must(t, err)
	var all strings.Builder
	for _, file := range files {
		text, err := os.ReadFile(file)
		testaid.Must(t, err)
		all.Write(text)
	}
	source := all.String()
	if test != "" && !strings.Contains(source, "\nfunc "+test+"(") {
		return false
	}
	transcripts, err := filepath.Glob(filepath.Join(path, "testdata", "*", subtest+".*"))
	testaid.Must(t, err)
	return subtest == "" || len(transcripts) > 0 || strings.Contains(source, `"`+subtest+`"`) ||
		strings.Contains(source, `"`+strings.ReplaceAll(subtest, "_", " ")+`"`)
}
