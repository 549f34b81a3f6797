package internal

import (
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var aboveDrivers = regexp.MustCompile(`^(google.golang.org/grpc|go.etcd.io/raft|pkg/watch)`)

// TestLayers: the picture in ARCHITECTURE.md gives every package a layer, and imports point down in it.
func TestLayers(t *testing.T) {
	t.Chdir("..")
	depth := pictured(t)
	imports := packages(t)
	for pkg, paths := range imports {
		if depth[pkg] == 0 {
			t.Errorf("add %s to a layer in ARCHITECTURE.md", pkg)
			continue
		}
		for _, path := range paths {
			other := strings.TrimPrefix(path, "github.com/keelson-io/keelson/")
			if depth[other] != 0 && depth[other] < depth[pkg] {
				t.Errorf("%s imports %s, which is in a higher layer", pkg, other)
			}
			if depth[pkg] >= depth["pkg/drivers/sqlite"] && aboveDrivers.MatchString(other) {
				t.Errorf("%s imports %s, but drivers and the layers below them use neither gRPC, Raft nor watchers", pkg, other)
			}
		}
	}
}

// TestNoAdviceInLowLayers: Raft, the drivers and the layers below them name no flag, command or manual page.
func TestNoAdviceInLowLayers(t *testing.T) {
	t.Chdir("..")
	names := regexp.MustCompile(`--[a-z]{3}|docs/|keelson (check|export|import|kine|member|repair|status|snapshot [a-z]+)\b`)
	stored := regexp.MustCompile(`keelson repair was interrupted|keelson export brings it`) // the content of marker files
	exempt := regexp.MustCompile(`test/|testaid/|_test.go|/hints/|automatic/table.go` +
		`|driver/cluster.go|auth/jwt.go|agekey/agekey.go|memory/memory.go`) // these validate the settings that they name
	depth := pictured(t)
	for pkg := range depth {
		if depth[pkg] < depth["pkg/drivers/sqlite"] && !strings.Contains(pkg, "/raft") {
			continue
		}
		files, _ := filepath.Glob(pkg + "/*.go") // the pattern is valid
		for _, name := range slices.DeleteFunc(files, exempt.MatchString) {
			file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			for node := range ast.Preorder(file) {
				if text, ok := node.(*ast.BasicLit); ok && names.MatchString(text.Value) && !stored.MatchString(text.Value) {
					t.Errorf("%s: set a code for the caller, or move this to package hints: %s", name, text.Value)
				}
			}
		}
	}
}

// TestS3Client: only objstore imports it, and neither the API nor Raft links it.
func TestS3Client(t *testing.T) {
	t.Chdir("..")
	const owner = "internal/storage/objstore"
	imports := packages(t)
	for pkg, paths := range imports {
		uses := slices.ContainsFunc(paths, func(path string) bool { return strings.HasPrefix(path, "github.com/minio/") })
		if uses != (pkg == owner) {
			t.Errorf("%s imports minio: %t", pkg, uses)
		}
	}
	seen := map[string]bool{}
	var visit func(pkg, chain string)
	visit = func(pkg, chain string) {
		if pkg == owner {
			t.Errorf("S3 is linked: %s", chain)
		}
		seen[pkg] = true
		for _, path := range imports[pkg] {
			if next := strings.TrimPrefix(path, "github.com/keelson-io/keelson/"); !seen[next] {
				visit(next, chain+" -> "+next)
			}
		}
	}
	visit("pkg/server", "pkg/server")
	visit("pkg/raftlog", "pkg/raftlog")
}

// pictured returns the layer of each package in the picture, counted from 1 at the top.
func pictured(t *testing.T) map[string]int {
	page, err := os.ReadFile("ARCHITECTURE.md")
	if err != nil {
		t.Fatal(err)
	}
	_, picture, _ := strings.Cut(string(page), "┌─")
	picture, _, _ = strings.Cut(picture, "└─")
	names := regexp.MustCompile(`\b((?:pkg|internal)/[\w/]*)(?:\{([\w/,]+)\})?(/?\.\.\.)?`) // pkg/a, pkg/{a,b} or pkg/{a,b}/...
	patterns := map[string]int{}
	for i, layer := range strings.Split(picture, "├─") {
		for _, match := range names.FindAllStringSubmatch(layer, -1) {
			for last := range strings.SplitSeq(match[2], ",") {
				pattern := match[1] + last + match[3]
				if patterns[pattern] != 0 {
					t.Errorf("ARCHITECTURE.md shows %s twice", pattern)
				}
				patterns[pattern] = i + 1
			}
		}
	}
	depth, unused := map[string]int{}, maps.Clone(patterns)
	for pkg := range packages(t) {
		pattern := pkg
		for dir := pkg; patterns[pattern] == 0 && dir != "."; dir = filepath.Dir(dir) {
			pattern = dir + "/..."
		}
		depth[pkg] = patterns[pattern]
		delete(unused, pattern)
	}
	for pattern := range unused {
		t.Errorf("ARCHITECTURE.md shows %s, which matches no package", pattern)
	}
	return depth
}

// packages returns the imports of each package under pkg and internal, without those of tests.
func packages(t *testing.T) map[string][]string {
	imports := map[string][]string{}
	for _, root := range []string{"pkg", "internal"} {
		err := filepath.WalkDir(root, func(dir string, e fs.DirEntry, err error) error {
			if err != nil || !e.IsDir() {
				return err
			}
			if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil || e.Name() == "testdata" {
				return fs.SkipDir
			}
			// A directory without Go files is an error here; the compiler reports all others.
			if p, _ := build.ImportDir(dir, 0); len(p.GoFiles) > 0 {
				imports[filepath.ToSlash(dir)] = p.Imports
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return imports
}

// TestOneModel: other packages ask internal/kube/model for owners and managed fields. Only their messages name these fields.
func TestOneModel(t *testing.T) {
	t.Chdir("..")
	field := regexp.MustCompile(`[".:](managedFields|ownerReferences)\b`)
	exempt := regexp.MustCompile(`kube/model/|/kubemeta/|kube/object/|/testaid/|/demo/|_test.go`)
	for pkg := range pictured(t) {
		files, _ := filepath.Glob(pkg + "/*.go") // the pattern is valid
		for _, name := range slices.DeleteFunc(files, exempt.MatchString) {
			if text, err := os.ReadFile(name); err != nil || field.Match(text) {
				t.Errorf("%s: use internal/kube/model for %s (%v)", name, field.Find(text), err)
			}
		}
	}
}
