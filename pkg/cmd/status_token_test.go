package cmd

import (
	"os"
	"testing"

	"github.com/keelson-io/keelson/internal/cluster/jointoken"
)

func TestStatusOfBrokenTokenFile(t *testing.T) {
	t.Parallel()
	w := newWatched(t)
	file := w.dir + "/token"
	must(t, os.WriteFile(file, []byte(jointoken.New()), 0o600))
	w.start(t, "--listen-peer-urls=unixs://"+w.dir+"/peer", "--token-file="+file)
	settles(t, exitOK, w.status, allWell)
	must(t, os.WriteFile(file, []byte("token: "+jointoken.New()), 0o600))
	settles(t, exitFailed, w.status, "line 1 is not a token", "Correct that file")
	must(t, os.WriteFile(file, []byte(jointoken.New()), 0o600))
	settles(t, exitOK, w.status, allWell)
}

func TestTokenKeepsPreparedMode(t *testing.T) {
	for before, want := range map[os.FileMode]os.FileMode{0o644: 0o600, 0o640: 0o640} {
		f, err := os.Create(t.TempDir() + "/token")
		must(t, err)
		must(t, f.Chmod(before))
		cmd := tokenCommand()
		cmd.SetOut(f)
		must(t, cmd.RunE(cmd, nil))
		info, err := f.Stat()
		must(t, err)
		if must(t, f.Close()); info.Mode() != want {
			t.Errorf("%v became %v, want %v", before, info.Mode(), want)
		}
	}
}
