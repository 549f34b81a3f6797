// Package api compares the promised names of pkg/embed with those of the last release. All other exported names may change.
package api

import (
	"fmt"
	"go/types"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

// released is the commit or tag whose API is promised.
const released = "d019afc41a5b55bf17ee3f6fa8eaae9829608340"

// promise selects names of a package. A struct includes its exported fields, but a method must be listed.
type promise struct {
	names  []string
	except []string // fields
}

// documented must agree with "Compatibility" in pkg/embed/doc.go.
var documented = promise{
	names: []string{
		"Start", "DefaultConfig", "ErrConfig", "ClusterStateNew", "ClusterStateExisting",
		"Config", "BackupConfig", "ClusterConfig", "KineConfig", "KineDatabase", "TLS", "TracingConfig",
		"Server", "Server.Close", "Server.Done", "Server.Endpoints", "Server.Err", "Server.LeaderElect", "Server.Ready", "Server.Wait",
	},
	except: []string{"Config.Internal"},
}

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
	old := documented.surface(load(t, dir, "./pkg/embed"))
	for _, name := range documented.names {
		if old[name] == "" {
			t.Errorf("the release has no %s", name)
		}
	}
	for name, definition := range old {
		if strings.Contains(definition, "keelson-io/keelson/") {
			t.Errorf("%s has a type that is not promised: %s", name, definition)
		}
	}
	now := load(t, "../..", "./pkg/embed")
	for _, change := range incompatible(old, documented.surface(now)) {
		t.Error(change)
	}
	for _, name := range documented.names {
		if o, isType := now.Scope().Lookup(name).(*types.TypeName); isType && o.IsAlias() {
			t.Errorf("%s is an alias, so go doc does not show its fields", name)
		}
	}
}

// TestGuard shows what the comparison allows and what it refuses.
func TestGuard(t *testing.T) {
	const original = `package a
		import "m/c"
		type Config struct { Name string; Inner Inner; Private int }
		type Inner = c.Options
		type Server struct{}
		func Start(cfg Config) *Server { return nil }
		func (*Server) Ready() <-chan struct{} { return nil }
		func (*Server) Other() {}
		var _ c.Options`
	p := promise{names: []string{"Start", "Config", "Inner", "Server", "Server.Ready"}, except: []string{"Config.Private"}}
	old := p.surface(module(t, original))
	for name, c := range map[string]struct{ from, to, want string }{
		"added field":       {"Name string", "Name, More string", ""},
		"renamed parameter": {"cfg Config", "settings Config", ""},
		"moved type":        {"= c.Options", "struct{ Size int }", ""},
		"other method":      {"Other()", "Another()", ""},
		"excepted field":    {"; Private int", "", ""},
		"removed field":     {"Name string;", "", "Config.Name: removed"},
		"changed field":     {"Name string", "Name []string", "Config.Name: changed from string to []string"},
		"field of an alias": {"= c.Options", "struct{}", "Inner.Size: removed"},
		"removed method":    {"Ready()", "Serving()", "Server.Ready: removed"},
		"changed result":    {"<-chan", "chan<-", "Server.Ready: changed"},
		"added parameter":   {"cfg Config", "cfg Config, more ...int", "Start: changed"},
	} {
		now := p.surface(module(t, strings.Replace(original, c.from, c.to, 1)))
		got := strings.Join(incompatible(old, now), "\n")
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// incompatible returns the changes that break a program written for old.
func incompatible(old, now map[string]string) (changes []string) {
	for _, name := range slices.Sorted(maps.Keys(old)) {
		switch definition, exists := now[name]; {
		case !exists:
			changes = append(changes, name+": removed")
		case definition != old[name]:
			changes = append(changes, fmt.Sprintf("%s: changed from %s to %s", name, old[name], definition))
		}
	}
	return changes
}

// surface returns the type of each promised name that pkg has.
func (p promise) surface(pkg *types.Package) map[string]string {
	local := typeNames{}
	for _, name := range p.names {
		if o, isType := pkg.Scope().Lookup(name).(*types.TypeName); isType {
			local[types.Unalias(o.Type())] = name
		}
	}
	surface := map[string]string{}
	for _, name := range p.names {
		top, method, isMethod := strings.Cut(name, ".")
		o := pkg.Scope().Lookup(top)
		if o != nil && isMethod {
			o, _, _ = types.LookupFieldOrMethod(o.Type(), true, pkg, method)
		}
		if o == nil {
			continue
		}
		surface[name] = local.describe(o.Type())
		if s, isStruct := o.Type().Underlying().(*types.Struct); isStruct {
			for field := range s.Fields() {
				if full := name + "." + field.Name(); field.Exported() && !slices.Contains(p.except, full) {
					surface[full] = local.describe(field.Type())
				}
			}
		}
	}
	return surface
}

// typeNames has the promised names of types, so that it does not matter which package defines them.
type typeNames map[types.Type]string

// describe prints a type without aliases and parameter names.
func (n typeNames) describe(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Pointer:
		return "*" + n.describe(t.Elem())
	case *types.Slice:
		return "[]" + n.describe(t.Elem())
	case *types.Signature:
		variadic := ""
		if t.Variadic() {
			variadic = "..."
		}
		return fmt.Sprintf("func(%s%s) (%s)", n.describe(t.Params()), variadic, n.describe(t.Results()))
	case *types.Tuple:
		var all []string
		for v := range t.Variables() {
			all = append(all, n.describe(v.Type()))
		}
		return strings.Join(all, ", ")
	default:
		if name, isPromised := n[t]; isPromised {
			return name
		}
		return t.String()
	}
}

// load returns one package of the module in dir.
func load(t *testing.T, dir, path string) *types.Package {
	t.Helper()
	// These are the flags of make build, whose cache is then reused.
	env := append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS="+os.Getenv("GOFLAGS")+" -trimpath -buildvcs=false")
	all, err := packages.Load(&packages.Config{Mode: packages.NeedName | packages.NeedTypes, Dir: dir, Env: env}, path)
	check(t, err)
	if len(all) != 1 {
		t.Fatalf("%s has %d packages %s", dir, len(all), path)
	}
	if len(all[0].Errors) > 0 {
		t.Fatal(all[0].Errors)
	}
	return all[0].Types
}

// module returns the package with this source, which may import m/c.
func module(t *testing.T, source string) *types.Package {
	t.Helper()
	dir := t.TempDir()
	check(t, os.WriteFile(filepath.Join(dir, "go.mod"), []byte("module m\ngo 1.26.0\n"), 0o600))
	for pkg, text := range map[string]string{"a": source, "c": "package c\ntype Options struct{ Size int }"} {
		check(t, os.Mkdir(filepath.Join(dir, pkg), 0o700))
		check(t, os.WriteFile(filepath.Join(dir, pkg, "source.go"), []byte(text), 0o600))
	}
	return load(t, dir, "./a")
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
