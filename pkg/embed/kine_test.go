package embed

import (
	"errors"
	"os"
	"strconv"
	"strings"
	"testing"
)

func TestLongSocketPathPrecedesTakeover(t *testing.T) {
	c := new(Config)
	c.ListenClientURLs = []string{"unix:///" + strings.Repeat("x", 120)}
	if err := checkAddresses(t.Context(), c); err == nil {
		t.Error("the path is accepted")
	}
	c.ListenClientURLs, c.ListenClientHTTPURLs = nil, c.ListenClientURLs
	if err := checkAddresses(t.Context(), c); err == nil {
		t.Error("the path is accepted as an HTTP URL")
	}
}

func TestSocketGroupPrecedesTakeover(t *testing.T) {
	t.Chdir(t.TempDir())
	c := new(Config)
	c.ListenClientURLs = []string{"unix://./k"}
	for group, valid := range map[string]bool{"": true, strconv.Itoa(os.Getgid()): true, "no-such-group": false} {
		c.SocketGroup = group
		if err := checkAddresses(t.Context(), c); (err == nil) != valid {
			t.Errorf("group %q: %v", group, err)
		}
	}
}

func TestSocketDirectoryPrecedesTakeover(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := errors.Join(os.WriteFile("file", nil, 0o600), os.Symlink("missing", "link")); err != nil {
		t.Fatal(err)
	}
	c := new(Config)
	for path, valid := range map[string]bool{"k": true, "new/dir/k": true, "file": false, "file/k": false, "link/k": false} {
		c.ListenClientURLs = []string{"unix://./" + path}
		if err := checkAddresses(t.Context(), c); (err == nil) != valid {
			t.Errorf("%s: %v", path, err)
		}
	}
	if left, err := os.ReadDir("."); err != nil || len(left) != 2 {
		t.Errorf("the check left %v, %v", left, err)
	}
}
