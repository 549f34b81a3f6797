package backup_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestStatusOfBackupWithOnlyBookkeeping(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "not-empty"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	clitest.Prints(t, clitest.ExitFailed, "snapshot status "+dir, "only its bookkeeping is left")
}
