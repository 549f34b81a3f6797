package transfer_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestSourcesAfterTakeover: the notice leads to keelson's data, which may be named for the way back.
func TestSourcesAfterTakeover(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "state.db")
	clitest.Prints(t, clitest.ExitOK, "import --from="+newKine(t)+" --to="+file+".keelson/")
	testaid.Must(t, os.WriteFile(file, []byte("keelson has taken over from kine. The data is in the directory with this file's name and the suffix .keelson.\n"+
		"Do not delete or replace this file. To return to kine, stop keelson and run: keelson export --to=kine:THIS-FILE\n"), 0o600))
	clitest.Prints(t, clitest.ExitFailed, "import --dry-run --from="+file, "keelson has taken over from kine here", "state.db.keelson instead")
	clitest.Prints(t, clitest.ExitOK, "export --from="+file+".keelson --to=kine:"+file, "kine can continue")
}

// TestTenantBackupOverServer: one tenant's backup must not replace the other tenants.
func TestTenantBackupOverServer(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	at, here := " --endpoints="+clitest.StartPair(t).Endpoint(0), t.TempDir()
	shop, whole := filepath.Join(here, "shop.db"), filepath.Join(here, "whole.db")
	clitest.Prints(t, clitest.ExitOK, "tenant create shop"+at)
	clitest.Prints(t, clitest.ExitOK, "tenant create blog"+at)
	clitest.Prints(t, clitest.ExitOK, "tenant backup shop "+shop+at)
	clitest.Prints(t, clitest.ExitOK, "snapshot save "+whole+at)
	force := " --force --data-dir=" + filepath.Join(here, "data")
	clitest.Prints(t, clitest.ExitOK, "snapshot restore "+shop+force)
	clitest.Prints(t, clitest.ExitOK, "snapshot restore "+shop+force)
	clitest.Prints(t, clitest.ExitOK, "snapshot restore "+whole+force)
	clitest.Prints(t, clitest.ExitFailed, "snapshot restore "+shop+force, "the backup has only the tenant shop")
	clitest.Prints(t, clitest.ExitFailed, "snapshot restore --dry-run "+shop+force, "the backup has only the tenant shop")
}
