package harness

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// These are the versions of the programs that keelson is tested against. The modules
// require the same versions. The paths of cached files contain them.
const (
	EtcdVersion = "v3.7.5"
	KubeVersion = "v1.38.0-rc.0" // the newest; see KubeReleases
	KineVersion = "v0.18.0"
)

// newerGo builds the programs that need a newer Go than keelson does.
const newerGo = "go1.27.5"

const rootModule = "module github.com/keelson-io/keelson\n"

// tool says how to build a program.
type tool struct {
	module  string // directory of the module to build in, below the checkout
	pkg     string
	version string
	ldflags string
	env     []string
}

var tools = map[string]tool{
	"etcd":    {"test/tools/etcd", "go.etcd.io/etcd/server/v3", EtcdVersion, "-s -w", nil},
	"etcdctl": {"test/tools/etcd", "go.etcd.io/etcd/etcdctl/v3", EtcdVersion, "-s -w", nil},
	"etcdutl": {"test/tools/etcd", "go.etcd.io/etcd/etcdutl/v3", EtcdVersion, "-s -w", nil},

	"etcd-3.5": {"test/tools/etcd-3.5", "go.etcd.io/etcd/server/v3", "v3.5.15", "-s -w", nil}, // of kubeadm 1.31

	// Built like kine's own releases. Without cgo it would have another SQLite.
	"kine": {
		"bench/tools/kine", "github.com/k3s-io/kine", KineVersion, "-s -w",
		[]string{"CGO_ENABLED=1", "CGO_CFLAGS=-O2 -DSQLITE_USE_ALLOCA=1", "GOTOOLCHAIN=" + newerGo},
	},
	// The last one that refuses a watch at the compact revision. It has the dependencies of the newest, which saves compiling them.
	"kine-0.17": {
		"test/tools/kine-0.17", "github.com/k3s-io/kine", "v0.17.0", "-s -w",
		[]string{"CGO_ENABLED=1", "CGO_CFLAGS=-O2 -DSQLITE_USE_ALLOCA=1", "GOTOOLCHAIN=" + newerGo},
	},
	"kine-oldest": {
		"test/tools/kine-0.13", "github.com/k3s-io/kine", "v0.13.14", "-s -w", []string{"CGO_ENABLED=1", "CGO_CFLAGS=-DSQLITE_ENABLE_DBSTAT_VTAB=1 -DSQLITE_USE_ALLOCA=1"},
	},
}

// ToolNames returns the programs that BuildTool can build, in order.
func ToolNames() []string { return append(slices.Sorted(maps.Keys(tools)), kubePrograms...) }

// Tool returns the path of the named program (etcd, etcd-3.5, etcdctl, etcdutl, kube-apiserver,
// kube-controller-manager, kubeadm, kubectl, kine, kine-0.17, kine-oldest). It builds the program from its Go module
// if the cache does not have it yet. Kubernetes' programs are those of [Kube].
func Tool(t testing.TB, name string) string {
	t.Helper()
	path, err := BuildTool(name)
	if err != nil {
		t.Fatalf("building %s: %v", name, err)
	}
	return path
}

// BuildTool is Tool for callers that are not tests.
func BuildTool(name string) (string, error) {
	if slices.Contains(kubePrograms, name) {
		release, err := Kube()
		if err != nil {
			return "", err
		}
		return release.Build(name)
	}
	if _, ok := e2ePackages[name]; ok {
		return buildE2E(name)
	}
	spec, ok := tools[name]
	if !ok {
		return "", fmt.Errorf("no tool is called %q", name)
	}
	return spec.build(name + "-" + spec.version)
}

// build returns the path of a file in the cache, and builds the program there if it is missing.
func (spec tool) build(file string) (string, error) {
	bin, err := binDir()
	if err != nil {
		return "", err
	}
	path := filepath.Join(bin, file)
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return "", err
	}
	building, err := lockBuild(path)
	if err != nil {
		return "", err
	}
	defer building.Close()
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	root, err := Root()
	if err != nil {
		return "", err
	}
	args := []string{"-trimpath", "-ldflags", spec.ldflags, spec.pkg}
	env := append([]string{"CGO_ENABLED=0"}, spec.env...) // a static program also runs in an image without a C library
	return path, goBuild(filepath.Join(root, spec.module), path, env, args...)
}

var built struct {
	once sync.Once
	path string
	err  error
}

// KeelsonBinary returns the path of keelson: KEELSON_BINARY, or the checkout's, which is
// built once per test process, so that no test runs an older one.
func KeelsonBinary(t testing.TB) string {
	t.Helper()
	built.once.Do(func() { built.path, built.err = buildKeelson() })
	if built.err != nil {
		t.Fatalf("building keelson: %v", built.err)
	}
	return built.path
}

func buildKeelson() (string, error) {
	if path := os.Getenv("KEELSON_BINARY"); path != "" {
		return filepath.Abs(path)
	}
	root, err := Root()
	if err != nil {
		return "", err
	}
	bin := filepath.Join(root, "bin", "test") // belongs to this checkout; several checkouts share the cache
	if err := os.MkdirAll(bin, 0o755); err != nil {
		return "", err
	}
	if os.Getenv("KEELSON_RACE") != "" {
		path := filepath.Join(bin, "keelson-race")
		return path, goBuild(root, path, []string{"CGO_ENABLED=1"}, "-race", ".")
	}
	path := filepath.Join(bin, "keelson")
	return path, goBuild(root, path, []string{"CGO_ENABLED=0"}, "-trimpath", "-tags=grpcnotrace", ".") // as a release is built
}

// goBuild builds under a temporary name and then renames the program, so that it is there
// complete or not at all. A name that ends with .test gets the package's tests.
func goBuild(dir, out string, env []string, args ...string) error {
	f, err := os.CreateTemp(filepath.Dir(out), filepath.Base(out)+".*.tmp")
	if err != nil {
		return err
	}
	tmp := f.Name()
	if err := f.Close(); err != nil {
		return err
	}
	defer func() { _ = os.Remove(tmp) }()
	command := []string{"build", "-o", tmp}
	if strings.HasSuffix(out, ".test") {
		command = []string{"test", "-o", tmp, "-c", "-vet=off"}
	}
	cmd := exec.Command("go", append(command, args...)...)
	cmd.Dir = dir
	// A go.work file of the caller must not choose the dependencies. GOGC speeds up the compiler.
	cmd.Env = append(append(os.Environ(), "GOWORK=off", "GOGC=300"), env...)
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go build in %s: %w\n%s", dir, err, output)
	}
	if err := os.Chmod(tmp, 0o755); err != nil {
		return err
	}
	return os.Rename(tmp, out)
}

func binDir() (string, error) {
	cache, err := Cache()
	if err != nil {
		return "", err
	}
	bin := filepath.Join(cache, "bin")
	return bin, os.MkdirAll(bin, 0o755)
}

// Cache returns the directory for programs that the tests build once (KEELSON_CACHE).
func Cache() (string, error) {
	cache := os.Getenv("KEELSON_CACHE")
	if cache == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", err
		}
		cache = filepath.Join(home, ".cache", "keelson")
	}
	return filepath.Abs(cache)
}

// Root returns the checkout: the directory above the working directory that has keelson's
// go.mod.
func Root() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		mod, err := os.ReadFile(filepath.Join(dir, "go.mod"))
		if err == nil && strings.HasPrefix(string(mod), rootModule) {
			return dir, nil
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return "", err
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			return "", errors.New("the working directory is not inside a keelson checkout")
		}
		dir = parent
	}
}

// released is the latest release, whose stores and peers the checkout must work with.
const released = "d019afc41a5b55bf17ee3f6fa8eaae9829608340"

// PreviousBinary returns the path of the latest release, or of the tag or commit in
// KEELSON_PREVIOUS_COMMIT. KEELSON_PREVIOUS names a program instead.
func PreviousBinary(t testing.TB) string {
	t.Helper()
	if program := os.Getenv("KEELSON_PREVIOUS"); program != "" {
		path, err := filepath.Abs(program)
		if err != nil {
			t.Fatal(err)
		}
		return path
	}
	commit := cmp.Or(os.Getenv("KEELSON_PREVIOUS_COMMIT"), released)
	path, err := BuildRelease(commit)
	if err != nil {
		t.Fatalf("building keelson %s: %v", commit, err)
	}
	return path
}

// BuildRelease returns the path of the keelson of a tag or commit, which is built once. Tests use only PreviousBinary.
func BuildRelease(commit string) (string, error) {
	const build = `git cat-file -e "$0" || git fetch --quiet origin "$0" # a shallow clone lacks it
		program="$1/keelson-$(git rev-parse "$0^{commit}")"
		printf %s "$program"
		[ ! -e "$program" ] || exit 0
		source=$(mktemp -d "$program.XXXXXX")
		trap 'rm -rf "$source"' EXIT
		git archive "$0" | tar x -C "$source"
		CGO_ENABLED=0 GOWORK=off go build -C "$source" -trimpath -buildvcs=false -ldflags=-s -o keelson .
		mv "$source/keelson" "$program"`
	bin, err := binDir()
	if err != nil {
		return "", err
	}
	building, err := lockBuild(filepath.Join(bin, "keelson"))
	if err != nil {
		return "", err
	}
	defer building.Close()
	cmd := exec.Command("sh", "-ec", build, commit, bin)
	cmd.Stderr = os.Stderr
	if cmd.Dir, err = Root(); err != nil {
		return "", err
	}
	path, err := cmd.Output()
	return string(path), err
}

// lockBuild lets one of several test processes build a program, while the others wait. Closing the file ends the lock.
func lockBuild(program string) (*os.File, error) {
	lock, err := os.Create(program + ".lock")
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		_ = lock.Close()
		return nil, fmt.Errorf("%s: %w", lock.Name(), err)
	}
	return lock, nil
}
