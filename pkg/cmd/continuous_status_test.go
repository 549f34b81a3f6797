package cmd

import (
	"strings"
	"testing"
)

func TestStatusOfDirectoryWithoutBackups(t *testing.T) {
	t.Parallel()
	says(t, exitFailed, "has no backups: check the path", "snapshot", "status", t.TempDir())
	says(t, exitUsage, "its volume is mounted", "snapshot", "restore", t.TempDir(), "--data-dir", t.TempDir())
}

func TestStatusDoesNotVouchForKey(t *testing.T) {
	t.Parallel()
	s := newShippedStore(t, t.TempDir())
	s.start(1)
	s.stop()
	code, _, stderr := outcome(t, t.TempDir(), "snapshot", "status", s.location, s.identity)
	if code != exitOK || !strings.Contains(stderr, "does not test the private key") {
		t.Errorf("exit code %d: %s", code, stderr)
	}
}
