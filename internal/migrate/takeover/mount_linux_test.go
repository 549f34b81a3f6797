package takeover

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestMountedFile: a file that cannot be replaced is refused while kine can still use it.
func TestMountedFile(t *testing.T) {
	const inChild = "TEST_OWN_MOUNTS"
	if os.Getenv(inChild) == "" {
		if out, err := exec.Command("unshare", "--map-root-user", "--mount", "true").CombinedOutput(); err != nil {
			t.Skipf("no mount namespaces here: %v: %s", err, out)
		}
		child := exec.Command("unshare", "--map-root-user", "--mount", os.Args[0], "-test.run=^TestMountedFile$")
		child.Env = append(os.Environ(), inChild+"=1")
		if out, err := child.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	path := filepath.Join(t.TempDir(), "state.db")
	s := subject{t, "sqlite://" + path}
	testaid.Must(t, s.handBack(Export{Source: keys{"a"}}))
	testaid.Must(t, syscall.Mount(path, path, "", syscall.MS_BIND, ""))
	if err := s.start(); !errors.Is(err, ErrRefused) {
		t.Errorf("start: %v", err)
	}
	testaid.Must(t, syscall.Unmount(path, 0))
	s.kineHas("a", false)
	s.keelsonHas("a")
}
