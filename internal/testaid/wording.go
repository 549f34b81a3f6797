package testaid

import (
	"go/scanner"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// Transcript compares text with the file testdata/NAME.txt, named for the test.
// With KEELSON_UPDATE=1 it writes the file, so that a change of wording shows in the diff.
func Transcript(t testing.TB, text string) {
	t.Helper()
	path := filepath.Join("testdata", strings.TrimPrefix(t.Name(), "Test")+".txt")
	if os.Getenv("KEELSON_UPDATE") != "" {
		Must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		Must(t, os.WriteFile(path, []byte(text), 0o644))
	}
	stored, err := os.ReadFile(path)
	Must(t, err)
	got, want := strings.Split(text+"\n(end)", "\n"), strings.Split(string(stored)+"\n(end)", "\n")
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Errorf("%s:%d differs; make transcripts regenerates it\n got: %s\nwant: %s", path, i+1, got[i], want[i])
			return
		}
	}
}

// Says reports whether text contains phrase, for checks that it must not. It fails the test if no
// string in the code under test has the phrase, because such a check would pass forever.
func Says(t testing.TB, text, phrase string) bool {
	t.Helper()
	if tier.Runs("gate") {
		all, err := sourceStrings()
		Must(t, err)
		if !strings.Contains(all, phrase) {
			t.Errorf("keelson cannot say %q: has it been reworded?", phrase)
		}
	}
	return strings.Contains(text, phrase)
}

// These are read before a test can change them.
var (
	packageDir, _ = os.Getwd() // unlike runtime.Caller, it works with -trimpath
	environment   = os.Environ()
	goProgram, _  = exec.LookPath("go")
)

// Path returns the location of a file of the repository.
func Path(name string) string {
	root := packageDir
	for ; root != filepath.Dir(root); root = filepath.Dir(root) {
		if _, err := os.Stat(filepath.Join(root, "go.mod")); err == nil {
			break
		}
	}
	return filepath.Join(root, name)
}

// sourceStrings reads only the packages that the test links, because Go repeats a test after a change to any file that it has read.
var sourceStrings = sync.OnceValues(func() (string, error) {
	const ownFiles = `{{if and .Module .Module.Main (ne .Name "main")}}{{range .GoFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}{{end}}`
	list := exec.Command(goProgram, "list", "-deps", "-test", "-f", ownFiles)
	list.Dir, list.Env, list.Stderr = packageDir, environment, os.Stderr
	files, err := list.Output()
	if err != nil {
		return "", err
	}
	var all strings.Builder
	for _, path := range slices.Compact(slices.Sorted(strings.Lines(string(files)))) {
		path = strings.TrimSpace(path)
		if strings.HasSuffix(path, "_test.go") || strings.HasSuffix(filepath.Dir(path), "test") {
			continue
		}
		source, err := os.ReadFile(path)
		if err != nil {
			return "", err
		}
		var s scanner.Scanner
		s.Init(token.NewFileSet().AddFile(path, -1, len(source)), source, nil, 0)
		for _, kind, literal := s.Scan(); kind != token.EOF; _, kind, literal = s.Scan() {
			text, _ := strconv.Unquote(literal) // empty for other tokens
			all.WriteString(text)
		}
	}
	return all.String(), nil
})

// Shows reports whether text has every wanted phrase. A phrase after "!" is wording of keelson that must be
// missing, as for Says. One after "~" is the test's own data that must be missing.
func Shows(t testing.TB, text string, wanted ...string) bool {
	t.Helper()
	return !slices.ContainsFunc(wanted, func(want string) bool {
		if phrase, ok := strings.CutPrefix(want, "!"); ok {
			return Says(t, text, phrase)
		}
		want, absent := strings.CutPrefix(want, "~")
		return strings.Contains(text, want) == absent
	})
}
