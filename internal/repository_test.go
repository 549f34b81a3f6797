package internal

import (
	"io/fs"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// filesNamed returns the content of the repository's files whose names end with suffix.
func filesNamed(t *testing.T, suffix string) map[string]string {
	root, found := os.DirFS(testaid.Path(".")), map[string]string{}
	testaid.Must(t, fs.WalkDir(root, ".", func(path string, e fs.DirEntry, err error) error {
		if slices.Contains([]string{".git", ".cache", "bin"}, path) && e.IsDir() {
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, suffix) {
			return err
		}
		text, err := fs.ReadFile(root, path)
		found[path] = string(text)
		return err
	}))
	if len(found) == 0 {
		t.Fatalf("no file is named *%s", suffix)
	}
	return found
}

// TestSameDependencyVersions: a second version of a module compiles it again, with all that imports it.
func TestSameDependencyVersions(t *testing.T) {
	// Kubernetes, kine, old etcds and the controllers are tested with the dependencies of their releases, such as their etcd client.
	exempt := regexp.MustCompile(`^(test/tools/(kubernetes-|kine-|etcd-|flux/|controllers/)|bench/tools/kine/|test/embedding/)`)
	requirement := regexp.MustCompile(`(?m)^(?:require |\t)(\S+) (v\S+)(?: // indirect)?$`)
	users := map[string]map[string][]string{} // by module and version
	for path, text := range filesNamed(t, "go.mod") {
		if exempt.MatchString(path) {
			continue
		}
		for _, match := range requirement.FindAllStringSubmatch(text, -1) {
			module, version := match[1], match[2]
			if users[module] == nil {
				users[module] = map[string][]string{}
			}
			users[module][version] = append(users[module][version], path)
		}
	}
	if users["google.golang.org/grpc"] == nil {
		t.Fatal("the requirements were not understood")
	}
	for module, versions := range users {
		if len(versions) > 1 {
			t.Errorf("run go get %s@VERSION with one version for all of %v", module, versions)
		}
	}
}

// TestSQLiteHasItsLibc: SQLite is translated for one version of libc, and go get -u selects a newer one.
func TestSQLiteHasItsLibc(t *testing.T) {
	path, err := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{.GoMod}}", "modernc.org/sqlite").Output()
	testaid.Must(t, err)
	theirs, err := os.ReadFile(strings.TrimSpace(string(path)))
	testaid.Must(t, err)
	want := regexp.MustCompile(`modernc.org/libc v\S+`).Find(theirs)
	if want == nil || !strings.Contains(filesNamed(t, "go.mod")["go.mod"], string(want)+"\n") {
		t.Errorf("go.mod must require %s", want)
	}
}

// TestTiersAreVisible: a test's first statement says when it runs, where readers and .ci/tests look.
func TestTiersAreVisible(t *testing.T) {
	otherWay := regexp.MustCompile(`(?m)testing\.Short\(|^//go:build .*`)
	mark := regexp.MustCompile(`(?m)^(.*)\n\ttier\.(Gate|Full|Scheduled)\(`)
	for path, text := range filesNamed(t, "_test.go") {
		if found := otherWay.FindString(text); found != "" {
			t.Errorf("%s has %q: use package tier, or name the platform in the file's name", path, found)
		}
		for _, match := range mark.FindAllStringSubmatch(text, -1) {
			if !strings.HasPrefix(match[1], "func Test") && !strings.HasPrefix(match[1], "func Fuzz") {
				t.Errorf("%s: tier.%s must be the first statement of a test", path, match[2])
			}
		}
	}
}

// TestChoicesAreSeeded: a test that chooses by chance or by the clock can fail a change that has nothing to do with it.
func TestChoicesAreSeeded(t *testing.T) {
	benchmark := regexp.MustCompile(`(?ms)^func Benchmark.*?^}$`)
	unseeded := regexp.MustCompile(`(?m)^.*(rand\.(N|Perm|Shuffle|(Int|Uint|Float)\d*N?)\(|(NewPCG|[sS]eed).*time\.Now).*$`)
	for path, text := range filesNamed(t, "_test.go") {
		if strings.HasSuffix(path, "bench_test.go") || !strings.Contains(text, "math/rand") {
			continue
		}
		for _, line := range unseeded.FindAllString(benchmark.ReplaceAllString(text, ""), -1) {
			if !strings.Contains(line, "// unseeded: ") {
				t.Errorf("%s: use testaid.NewRandom, or end this line with \"// unseeded: \" and the reason:\n%s", path, line)
			}
		}
	}
}
