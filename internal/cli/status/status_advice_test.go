package status_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

func TestStatusOfLoneNodeWithWitness(t *testing.T) {
	t.Parallel()
	w, share := clitest.NewServer(t), filepath.Join(t.TempDir(), "share")
	testaid.Must(t, clitest.ErrOf(clitest.Connect(t, w.Endpoint).Put(t.Context(), "k", "v"))) // an empty node would wait for the witness
	w.Restart(t, "--listen-peer-urls=unix://"+w.Dir+"/peer", "--witness="+share)
	w.AwaitLog("cannot use --witness")
	clitest.Settles(t, clitest.ExitFailed, w.Status, "cannot use its --witness", "does not exist", "Give it access to "+share)
	testaid.Must(t, os.WriteFile(share, nil, 0o600))
	clitest.Settles(t, clitest.ExitFailed, w.Status, "cannot use its --witness", "not a directory")
	testaid.Must(t, os.Remove(share))
	testaid.Must(t, os.Mkdir(share, 0o700))
	clitest.Settles(t, clitest.ExitOK, w.Status, clitest.Warned)
}

// TestStatusAdviceForWitness follows the next step of each problem of two nodes and a witness.
func TestStatusAdviceForWitness(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c, share := newCluster(t, "a", "b"), filepath.Join(t.TempDir(), "share")
	status := "status" + c.At("a")
	restart := func(name string) {
		c.Kill(name)
		c.Start(name, "--witness="+share, "--election-timeout=500")
	}
	testaid.Must(t, os.Mkdir(share, 0o700))
	c.Start("a", "--witness="+share, "--election-timeout=500")
	c.Start("b")
	clitest.Settles(t, clitest.ExitFailed, status, "b runs without --witness", "Give it the same --witness as a, and restart it")
	restart("b")
	clitest.Settles(t, clitest.ExitOK, status, "can lose 1 node")

	testaid.Must(t, os.Rename(share, share+".away"))
	clitest.Settles(t, clitest.ExitFailed, status, "Restore its access to "+share)
	testaid.Must(t, os.Rename(share+".away", share))
	clitest.Settles(t, clitest.ExitOK, status, "can lose 1 node")

	for {
		c.Kill("b")
		if strings.Contains(clitest.Settles(t, clitest.ExitFailed, status, "alone"), "Bring the other node back") {
			break
		}
		c.Start("b", "--witness="+share) // on a busy machine it had begun to run alone
		clitest.Settles(t, clitest.ExitOK, status, "can lose 1 node")
	}
	testaid.Must(t, clitest.ErrOf(clitest.Connect(t, c.Endpoint("a")).Put(t.Context(), "k", "v")))
	c.Kill("a")
	c.Start("b", "--witness="+share, "--election-timeout=500")
	clitest.Settles(t, clitest.ExitFailed, "status"+c.At("b"), "Start a with its own data")
	c.Start("a", "--witness="+share, "--election-timeout=500")
	clitest.Settles(t, clitest.ExitOK, status, "can lose 1 node")

	testaid.Must(t, os.RemoveAll(share))
	clitest.Settles(t, clitest.ExitFailed, status, "restart one node after the other with a new --witness")
	share = t.TempDir()
	restart("a")
	clitest.Settles(t, clitest.ExitFailed, status, "leader up", "follower up")
	restart("b")
	clitest.Settles(t, clitest.ExitOK, status, "can lose 1 node", share)
}

func TestStatusOfServerWithoutContinuousBackup(t *testing.T) {
	t.Parallel()
	c, flag := newCluster(t, "a", "b"), "--continuous-backup="+t.TempDir()
	c.Start("a", flag)
	c.Start("b")
	clitest.Settles(t, clitest.ExitFailed, "status"+c.At("a"), "b has no --continuous-backup", "Restart it with the same --continuous-backup as")
	c.Kill("b")
	c.Start("b", flag)
	clitest.Settles(t, clitest.ExitOK, "status"+c.At("a"), "s behind", clitest.Warned)
}

func TestStatusOfFailingContinuousBackup(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "backup")
	testaid.Must(t, os.WriteFile(dir, nil, 0o600)) // in the way
	w := clitest.NewServer(t, "--continuous-backup="+dir, "--continuous-backup-interval=10ms")
	clitest.Settles(t, clitest.ExitFailed, w.Status, "has not been able to open the continuous backup", `"the continuous backup fails"`)
	for !w.Logged("the continuous backup fails") {
		w.Says("")
	}
	testaid.Must(t, os.Remove(dir))
	clitest.Settles(t, clitest.ExitOK, w.Status, clitest.Warned)
}
