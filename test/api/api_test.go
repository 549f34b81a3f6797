// Package api compares keelson's Go API with that of the last release.
package api

import (
	"cmp"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

// released is the commit or tag whose API is promised.
const released = "0a3d92f3ca7eb7f5e9e071dc702f7a879978c82c"

// renamed has the new names of the internal packages that appear in that API, and were renamed since.
var renamed = map[string]string{"fitness": "slowleader"}

func TestReleasedAPI(t *testing.T) {
	const unpack = `git cat-file -e "$0" || git fetch --quiet origin "$0" # a shallow clone lacks it
		git archive --output="$1/source.tar" "$0"
		tar -xf "$1/source.tar" -C "$1"`
	dir := t.TempDir()
	git := exec.Command("sh", "-ec", unpack, released, dir)
	git.Dir = "../.."
	if out, err := git.CombinedOutput(); err != nil {
		t.Fatalf("unpack %s: %v\n%s", released, err, out)
	}
	for _, change := range incompatible(load(t, dir), load(t, "../..")) {
		if !strings.Contains(change, "/version.Etcd: value changed") { // it follows etcd's releases
			t.Error(change)
		}
	}
}

// TestGuard shows what the comparison allows and what it refuses.
func TestGuard(t *testing.T) {
	const (
		original = "package a\ntype T interface{ M() }"
		user     = "package b\nimport \"m/a\"\nfunc F(a.T) {}"
		alias    = "package a\nimport \"m/internal/c\"\ntype T = c.Renamed"
	)
	for name, c := range map[string]struct{ a, moved, want string }{
		"added":           {original + "\nfunc New() {}", "", ""},
		"moved":           {alias, "type Renamed interface{ M() }", ""},
		"moved and grown": {alias, "type Renamed interface{ M(); N() }", "N: added"},
		"grown":           {"package a\ntype T interface{ M(); N() }", "", "N: added"},
		"changed":         {"package a\ntype T interface{ M(int) }", "", "M: changed"},
	} {
		old := module(t, map[string]string{"a": original, "b": user})
		now := module(t, map[string]string{"a": c.a, "b": user, "internal/c": "package c\n" + c.moved})
		if got := strings.Join(incompatible(old, now), "\n"); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// TestGuardOfAliases: an internal package may move, but its released types must not change.
func TestGuardOfAliases(t *testing.T) {
	at := func(path, methods string) []*types.Package {
		return module(t, map[string]string{
			"a":  "package a\nimport \"m/" + path + "\"\ntype T = c.T\nfunc F(c.T, c.U) {}",
			path: "package c\ntype U int\ntype T interface{" + methods + "}",
		})
	}
	for methods, want := range map[string]int{"M()": 0, "M(); N()": 1} {
		if got := incompatible(at("internal/c", "M()"), at("internal/group/c", methods)); len(got) != want {
			t.Errorf("%s: %q, want %d changes", methods, got, want)
		}
	}
}

// incompatible returns the changes that break a program written for old.
func incompatible(old, now []*types.Package) (changes []string) {
	moveBack(old, now)
	renameInternal(old, now)
	for _, c := range apidiff.ModuleChanges(&apidiff.Module{Packages: old}, &apidiff.Module{Packages: now}).Changes {
		if !c.Compatible {
			changes = append(changes, c.Message)
		}
	}
	return changes
}

// moveBack gives each type that moved and left an alias its old name and package again.
// apidiff would report the move itself as a change, and skip the type's definition.
func moveBack(old, now []*types.Package) {
	wasDefined := func(pkg *types.Package, name string) bool {
		at := slices.IndexFunc(old, func(p *types.Package) bool { return p.Path() == pkg.Path() })
		if at < 0 {
			return false
		}
		before, ok := old[at].Scope().Lookup(name).(*types.TypeName)
		return ok && before.Exported() && !before.IsAlias()
	}
	for _, pkg := range now {
		for _, name := range pkg.Scope().Names() {
			target, ok := types.Unalias(pkg.Scope().Lookup(name).Type()).(*types.Named)
			if !ok || !wasDefined(pkg, name) {
				continue
			}
			if moved := target.Obj(); moved.Pkg() != nil && !wasDefined(moved.Pkg(), moved.Name()) {
				*moved = *types.NewTypeName(moved.Pos(), pkg, name, moved.Type())
			}
		}
	}
}

// renameInternal hides the paths of internal packages, which no other module can name. A type that was
// released under an alias takes the alias's name, so that apidiff compares its definition.
func renameInternal(old, now []*types.Package) {
	rename := func(o types.Object, pkg *types.Package, name string) {
		if _, isType := o.(*types.TypeName); !isType {
			return
		}
		if t, ok := types.Unalias(o.Type()).(*types.Named); ok && t.Obj().Pkg() != nil && strings.Contains(t.Obj().Pkg().Path(), "/internal/") {
			*t.Obj() = *types.NewTypeName(o.Pos(), pkg, name, t)
		}
	}
	for _, released := range old {
		for _, pkg := range slices.Concat(old, now) {
			for _, name := range released.Scope().Names() {
				if pkg.Path() == released.Path() && token.IsExported(name) {
					rename(pkg.Scope().Lookup(name), pkg, name)
				}
			}
		}
	}
	for _, pkg := range slices.Concat(old, now) {
		for _, imported := range pkg.Imports() {
			home := cmp.Or(renamed[imported.Name()], imported.Name())
			for _, name := range imported.Scope().Names() {
				if o, ok := imported.Scope().Lookup(name).(*types.TypeName); ok && !o.IsAlias() {
					rename(o, types.NewPackage(home, home), name)
				}
			}
		}
	}
}

// load returns the packages of a module that other modules can import.
func load(t *testing.T, dir string) (importable []*types.Package) {
	t.Helper()
	env := append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS="+os.Getenv("GOFLAGS")+" -trimpath -buildvcs=false") // as make build, whose cache is then reused
	all, err := packages.Load(&packages.Config{Mode: packages.NeedName | packages.NeedTypes, Dir: dir, Env: env}, "./...")
	check(t, err)
	for _, p := range all {
		if len(p.Errors) > 0 {
			t.Fatal(p.Errors)
		}
		if p.Name != "main" && !strings.Contains(p.PkgPath+"/", "/internal/") {
			importable = append(importable, p.Types)
		}
	}
	if len(importable) == 0 {
		t.Fatalf("%s has no packages", dir)
	}
	return importable
}

func module(t *testing.T, sources map[string]string) []*types.Package {
	t.Helper()
	dir := t.TempDir()
	check(t, os.WriteFile(filepath.Join(dir, "go.mod"), []byte("module m\ngo 1.26.0\n"), 0o600))
	for pkg, source := range sources {
		check(t, os.MkdirAll(filepath.Join(dir, pkg), 0o700))
		check(t, os.WriteFile(filepath.Join(dir, pkg, "source.go"), []byte(source), 0o600))
	}
	return load(t, dir)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
