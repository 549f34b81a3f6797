package docs

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestEmbedProgram runs the example program of pkg/embed as often as its documentation
// gives an output.
func TestEmbedProgram(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	root, err := harness.Root()
	testaid.Must(t, err)
	page, err := os.ReadFile(filepath.Join(root, "pkg", "embed", "doc.go"))
	testaid.Must(t, err)
	_, program, found := strings.Cut(string(page), "//\tpackage main\n")
	program, _, ended := strings.Cut(program, "\n// ") // the text after the program
	if !found || !ended {
		t.Fatal("doc.go has no program")
	}
	program = strings.ReplaceAll("\n"+program, "\n//", "\n")
	greeter := compile(t, "package main\n"+program)
	dir := t.TempDir()
	for _, want := range []string{"hello at revision 2\n", "hello at revision 3\n"} {
		run := exec.Command(greeter)
		run.Dir = dir
		var log strings.Builder
		run.Stderr = &log
		if out, err := run.Output(); err != nil || string(out) != want {
			t.Errorf("the program prints %q, %v, want %q\n%s", out, err, want, log.String())
		}
	}
}

// compile builds a package of one file as if it were part of keelson's module, and
// returns the path of the result.
func compile(t *testing.T, source string) string {
	t.Helper()
	root, err := harness.Root()
	testaid.Must(t, err)
	dir := t.TempDir()
	file, overlay, result := filepath.Join(dir, "mine.go"), filepath.Join(dir, "overlay.json"), filepath.Join(dir, "mine")
	testaid.Must(t, os.WriteFile(file, []byte(source), 0o600))
	testaid.Must(t, os.WriteFile(overlay, []byte(`{"Replace": {"`+root+`/mine/mine.go": "`+file+`"}}`), 0o600))
	build := exec.Command("go", "build", "-overlay", overlay, "-o", result, "./mine")
	build.Dir, build.Env = root, append(os.Environ(), "GOWORK=off")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("the example does not compile: %v\n%s", err, out)
	}
	return result
}
