package harness

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
)

// KubeRelease is a release of Kubernetes whose programs the tests can build.
type KubeRelease struct {
	Version   string
	module    string // directory of the module that requires it; empty if its programs come from conda-forge
	toolchain string // if it needs a newer Go than keelson does
}

// KubeReleases are the tested releases, newest first.
var KubeReleases = []KubeRelease{
	{KubeVersion, "test/tools/kubernetes-1.38", newerGo},
	{"v1.37.3", "test/tools/kubernetes-1.37", ""},
	{"v1.36.3", "test/tools/kubernetes-1.36", ""},
	E2ERelease,
	{"v1.31.4", "", ""},
}

var kubePrograms = []string{"kube-apiserver", "kube-controller-manager", "kubeadm", "kubectl"}

// Kube returns the release that KEELSON_TEST_KUBERNETES names, or else the newest.
func Kube() (KubeRelease, error) {
	if name := os.Getenv("KEELSON_TEST_KUBERNETES"); name != "" {
		return FindKube(name)
	}
	return KubeReleases[0], nil
}

// FindKube returns the release with a name such as 1.37.
func FindKube(name string) (KubeRelease, error) {
	var names []string
	for _, r := range KubeReleases {
		if r.Name() == name {
			return r, nil
		}
		names = append(names, r.Name())
	}
	return KubeRelease{}, fmt.Errorf("no release of Kubernetes is called %q; the tests know %s", name, strings.Join(names, ", "))
}

// Name returns the version without its patch level, such as 1.37.
func (r KubeRelease) Name() string { return fmt.Sprint("1.", r.Minor()) }

// Minor returns the minor version, such as 37.
func (r KubeRelease) Minor() int {
	minor, _ := strconv.Atoi(strings.Split(r.Version, ".")[1]) // the versions are constants
	return minor
}

// Build returns the path of one of the release's programs, and builds it unless it is in the cache.
func (r KubeRelease) Build(program string) (string, error) {
	if r.module == "" {
		return r.install(program)
	}
	file := filepath.Join("kubernetes-"+r.Version, "bin", program) // the file's name becomes the program's field manager
	return tool{r.module, "k8s.io/kubernetes/cmd/" + program, r.Version, r.ldflags(), r.env()}.build(file)
}

func (r KubeRelease) ldflags() string {
	return "-s -w" +
		" -X k8s.io/component-base/version.gitVersion=" + r.Version +
		" -X k8s.io/component-base/version.gitMajor=1" +
		" -X k8s.io/component-base/version.gitMinor=" + strconv.Itoa(r.Minor()) +
		" -X k8s.io/component-base/version.gitTreeState=clean" +
		" -X k8s.io/client-go/pkg/version.gitVersion=" + r.Version
}

var installing sync.Mutex

func (r KubeRelease) install(program string) (string, error) {
	installing.Lock()
	defer installing.Unlock()
	bin, err := binDir()
	if err != nil {
		return "", err
	}
	prefix, version := filepath.Join(bin, "kubernetes-"+r.Version), strings.TrimPrefix(r.Version, "v")
	path := filepath.Join(prefix, "bin", program)
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	out, err := exec.CommandContext(context.Background(), "micromamba", "create", "--yes", "--prefix", prefix, "--channel", "conda-forge",
		"kubernetes-server="+version, "kubernetes-client="+version).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("install Kubernetes %s: %w\n%s", version, err, out)
	}
	return path, nil
}

// Go returns a go command in the module that requires the release.
func (r KubeRelease) Go(ctx context.Context, args ...string) (*exec.Cmd, error) {
	root, err := Root()
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = filepath.Join(root, r.module)
	cmd.Env = append(append(os.Environ(), "GOWORK=off"), r.env()...)
	return cmd, nil
}

// env returns the variables for go. Builds with the same ones share compiled packages.
func (r KubeRelease) env() []string {
	// The build takes minutes, so the compiler skips debug information and collects garbage less often.
	env := []string{"CGO_ENABLED=0", "GOGC=400", "GOMEMLIMIT=3GiB", "GOFLAGS=" + os.Getenv("GOFLAGS") + " -gcflags=all=-dwarf=false"}
	if r.toolchain != "" {
		env = append(env, "GOTOOLCHAIN="+r.toolchain) // go downloads it like a module
	}
	return env
}
