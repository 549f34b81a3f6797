package backup_test

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestStatusOfDirectoryWithoutBackups(t *testing.T) {
	t.Parallel()
	clitest.PrintsLine(t, clitest.ExitFailed, "has no backups: check the path", "snapshot", "status", t.TempDir())
	clitest.PrintsLine(t, clitest.ExitUsage, "its volume is mounted", "snapshot", "restore", t.TempDir(), "--data-dir", t.TempDir())
}

func TestStatusDoesNotVouchForKey(t *testing.T) {
	t.Parallel()
	s := newShippedStore(t, t.TempDir())
	s.Start(1)
	s.Stop()
	code, _, stderr := clitest.Exec(t, t.TempDir(), "snapshot", "status", s.Location, s.Identity)
	if code != clitest.ExitOK || !strings.Contains(stderr, "does not test the private key") {
		t.Errorf("exit code %d: %s", code, stderr)
	}
}
