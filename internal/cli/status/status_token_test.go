package status_test

import (
	"os"
	"testing"

	"github.com/keelson-io/keelson/internal/cli/root"
	"github.com/keelson-io/keelson/internal/cluster/jointoken"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestStatusOfBrokenTokenFile(t *testing.T) {
	t.Parallel()
	w := clitest.NewServer(t)
	file := w.Dir + "/token"
	testaid.Must(t, os.WriteFile(file, []byte(jointoken.New()), 0o600))
	w.Restart(t, "--listen-peer-urls=unixs://"+w.Dir+"/peer", "--token-file="+file)
	clitest.Settles(t, clitest.ExitOK, w.Status, clitest.Warned)
	testaid.Must(t, os.WriteFile(file, []byte("token: "+jointoken.New()), 0o600))
	clitest.Settles(t, clitest.ExitFailed, w.Status, "line 1 is not a token", "Correct that file")
	testaid.Must(t, os.WriteFile(file, []byte(jointoken.New()), 0o600))
	clitest.Settles(t, clitest.ExitOK, w.Status, clitest.Warned)
}

func TestTokenKeepsPreparedMode(t *testing.T) {
	for before, want := range map[os.FileMode]os.FileMode{0o644: 0o600, 0o640: 0o640} {
		f, err := os.Create(t.TempDir() + "/token")
		testaid.Must(t, err)
		testaid.Must(t, f.Chmod(before))
		if code := root.Run(t.Context(), []string{"token"}, nil, f, nil); code != clitest.ExitOK {
			t.Fatalf("exit code %d", code)
		}
		info, err := f.Stat()
		testaid.Must(t, err)
		if testaid.Must(t, f.Close()); info.Mode() != want {
			t.Errorf("%v became %v, want %v", before, info.Mode(), want)
		}
	}
}
