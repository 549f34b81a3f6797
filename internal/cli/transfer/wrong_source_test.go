package transfer_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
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
