package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
)

// checkout is a small repository with the real scripts of .ci and this program.
type checkout struct {
	*testing.T
	dir, programs string
	env           []string
	edits         int
}

func newCheckout(t *testing.T, files map[string]string) *checkout {
	c := &checkout{T: t, dir: t.TempDir(), programs: t.TempDir()}
	c.env = slices.DeleteFunc(os.Environ(), func(variable string) bool {
		return regexp.MustCompile(`^(KEELSON_|RAPID_|GIT_|MAKE)`).MatchString(variable)
	})
	c.env = append(c.env, "KEELSON_CACHE="+t.TempDir(), "PATH="+c.programs+":"+os.Getenv("PATH"))
	scripts := []string{".ci/gotest", ".ci/isolated", ".ci/release", ".ci/run", ".ci/stale", ".ci/tests"}
	for _, name := range append(scripts, "internal/ci/main.go", "internal/ci/inputs.go", "internal/ci/passed.go") {
		c.write(name, c.read(testaid.Path(name)))
	}
	versions := regexp.MustCompile(`(?m)^(go|toolchain) .*\n`).FindAllString(c.read(testaid.Path("go.mod")), -1)
	c.write("go.mod", "module github.com/keelson-io/keelson\n"+strings.Join(versions, ""))
	c.write(".gitignore", "bin\n")
	for name, text := range files {
		c.write(name, text)
	}
	c.sh(0, "git init --quiet")
	c.commit()
	return c
}

func (c *checkout) read(path string) string {
	c.Helper()
	text, err := os.ReadFile(path)
	testaid.Must(c, err)
	return string(text)
}

// write backdates the file, because Go caches no test that has read a file from the last seconds.
func (c *checkout) write(path, text string) {
	c.Helper()
	if !filepath.IsAbs(path) {
		path = filepath.Join(c.dir, path)
	}
	testaid.Must(c, os.MkdirAll(filepath.Dir(path), 0o755))
	testaid.Must(c, os.WriteFile(path, []byte(text), 0o755))
	c.edits++
	testaid.Must(c, os.Chtimes(path, time.Time{}, time.Unix(int64(1e9+c.edits), 0)))
}

// commit returns the new commit as .ci/passed names it.
func (c *checkout) commit() string {
	c.Helper()
	const commit = "git add . && git -c user.name=test -c user.email=test@example.com commit --quiet --message=change"
	return strings.TrimSpace(c.sh(0, commit+" && git rev-parse --short=12 HEAD"))
}

// sh runs a script, and checks its exit code and that its output has all texts.
func (c *checkout) sh(code int, script string, texts ...string) string {
	c.Helper()
	cmd := exec.CommandContext(c.Context(), "sh", "-c", script)
	cmd.Dir, cmd.Env = c.dir, c.env
	out, err := cmd.CombinedOutput()
	if _, exited := errors.AsType[*exec.ExitError](err); !exited {
		testaid.Must(c, err)
	}
	if got := cmd.ProcessState.ExitCode(); got != code {
		c.Fatalf("%s: exit code %d, want %d:\n%s", script, got, code, out)
	}
	for _, text := range texts {
		if !strings.Contains(string(out), text) {
			c.Fatalf("%s does not print %q:\n%s", script, text, out)
		}
	}
	return string(out)
}

func needRoot(t *testing.T) {
	if err := exec.CommandContext(t.Context(), testaid.Path(".ci/isolated"), "true").Run(); err != nil {
		t.Skip("needs root, and network namespaces")
	}
}
