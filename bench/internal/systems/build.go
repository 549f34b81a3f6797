package systems

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/keelson-io/keelson/test/harness"
)

// Versions of the systems with which keelson is compared.
const (
	EtcdVersion = harness.EtcdVersion
	KineVersion = harness.KineVersion
)

// Build returns the program of a system. It builds the program unless it is in the cache.
// keelson is built into dir for each run, with the flags of a release, so that another
// build in the same checkout cannot affect the run.
func (s System) Build(dir string) (string, error) {
	switch s.program {
	case "etcd":
		return harness.BuildTool("etcd")
	case "floor":
		return os.Executable()
	case "kine":
		return harness.BuildTool("kine")
	default:
		return buildKeelson(filepath.Join(dir, "keelson"))
	}
}

func buildKeelson(path string) (string, error) {
	if path := os.Getenv("KEELSON_BINARY"); path != "" {
		return filepath.Abs(path)
	}
	root, err := harness.Root()
	if err != nil {
		return "", err
	}
	return path, goBuild(root, path)
}

func goBuild(dir, out string) error {
	if err := os.MkdirAll(filepath.Dir(out), 0o755); err != nil {
		return err
	}
	tmp := fmt.Sprintf("%s.%d.tmp", out, os.Getpid())
	defer func() { _ = os.Remove(tmp) }()
	cmd := exec.Command("go", "build", "-trimpath", "-tags=grpcnotrace", "-ldflags", "-s -w", "-o", tmp, ".")
	cmd.Dir = dir
	// A go.work of the caller must not affect the dependencies.
	cmd.Env = append(os.Environ(), "GOWORK=off", "CGO_ENABLED=0")
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go build in %s: %w\n%s", dir, err, output)
	}
	return os.Rename(tmp, out)
}
