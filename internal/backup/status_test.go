package backup_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	_ "time/tzdata"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestStatusOfBackupWithOnlyBookkeeping(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "not-empty"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	clitest.Prints(t, clitest.ExitFailed, "snapshot status "+dir, "only its bookkeeping is left")
}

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

func TestSnapshotStatusFailsWithoutFullCopy(t *testing.T) {
	t.Parallel()
	_, location := stoppedBackup(t)
	fulls, err := filepath.Glob(location + "/*-full-*")
	for _, file := range fulls {
		err = errors.Join(err, os.Remove(file))
	}
	testaid.Must(t, errors.Join(err, os.RemoveAll(location+"/pending-00000001")))
	for _, want := range []string{"it has no complete full copy", "until its server has uploaded the first full copy"} {
		if _, errs, code := clitest.Run(t, nil, "snapshot", "status", location); code != clitest.ExitFailed || !strings.Contains(errs, want) {
			t.Errorf("exit code %d, %s, want %q", code, errs, want)
		}
		testaid.Must(t, os.WriteFile(location+"/pending-00000001", nil, 0o600))
	}
}
