package serve_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestDataInMemory: commands say that in-memory data exists only in its server, and
// create nothing.
func TestDataInMemory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file, other := filepath.Join(dir, "snapshot.db"), filepath.Join(dir, "other")
	data, _ := clitest.NewData(t)
	clitest.MustRun(t, "snapshot", "save", file, "--data-dir="+data)
	for _, tt := range []struct {
		want string
		code int
		args []string
	}{
		{"cannot be checked", clitest.ExitFailed, []string{"check", "--datastore=memory"}},
		{"cannot be read from outside", clitest.ExitFailed, []string{"snapshot", "save", other, "--datastore=memory"}},
		{"cannot be read from outside", clitest.ExitFailed, []string{"export", "--from=memory://", "--to=" + other}},
		{"cannot be read from outside", clitest.ExitFailed, []string{"import", "--from=memory://", "--to=" + other}},
		{"cannot be a target", clitest.ExitUsage, []string{"import", "--from=" + file, "--to=memory://"}},
		{"cannot be a target", clitest.ExitUsage, []string{"snapshot", "restore", file, "--datastore=memory"}},
	} {
		out, stderr, code := clitest.Run(t, nil, tt.args...)
		if code != tt.code || out != "" || !strings.Contains(stderr, tt.want) {
			t.Errorf("%q: exit code %d, %s%s", tt.args, code, out, stderr)
		}
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
		t.Errorf("something was made: %v, %v", entries, err)
	}
}
