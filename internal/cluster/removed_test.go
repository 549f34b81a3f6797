package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestReturnFollowsLayout: setAside does to each entry what layout.Table says.
func TestReturnFollowsLayout(t *testing.T) {
	dir := t.TempDir()
	testaid.Must(t, os.Mkdir(filepath.Join(dir, layout.Raft), 0o700))
	var entries []layout.Entry
	for _, e := range layout.Table {
		if strings.Contains(e.Name, "/") {
			continue
		}
		entries = append(entries, e)
		if e.Name != layout.Raft && e.Name != layout.BeforeRejoin {
			testaid.Must(t, os.WriteFile(filepath.Join(dir, e.Name), nil, 0o600))
		}
	}
	testaid.Must(t, rejoiner{&Node{dir: dir}}.setAside())
	for _, e := range entries {
		gone, aside := layout.Lacks(dir, e.Name), !layout.Lacks(filepath.Join(dir, layout.BeforeRejoin), e.Name)
		if aside != (e.Return == layout.SetAside) || gone != (aside || e.Return == layout.Remove) {
			t.Errorf("%s is gone: %t, and set aside: %t, but its fate is %d", e.Name, gone, aside, e.Return)
		}
	}
}
