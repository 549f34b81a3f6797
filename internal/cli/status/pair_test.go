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

// The old node and the witness would otherwise be a majority beside the forced node.
func TestForceFencesWitness(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	c, share := newCluster(t, "a", "b"), t.TempDir()
	c.StartAll("--witness=" + share)
	clitest.Settles(t, clitest.ExitOK, "status"+c.At("b"), "can lose 1 node", "The witness is on a local disk")
	c.Kill("a")
	c.Kill("b")
	c.Start("b", "--force-new-cluster")
	clitest.Settles(t, clitest.ExitOK, "status"+c.At("b"), "this is the only server")
	c.Kill("b")
	c.Start("a", "--witness="+share)
	clitest.Settles(t, clitest.ExitFailed, "status"+c.At("a"), "a cannot take over: --force-new-cluster", "move its data directory aside")
}

// A forced copy revokes the vote of a witness whose cluster lives on.
func TestForcedCopyFencesWitness(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	c, witness := newCluster(t, "a", "b"), "--witness="+t.TempDir()
	c.StartAll(witness)
	clitest.Settles(t, clitest.ExitOK, "status"+c.At("b"), "can lose 1 node")
	c.Kill("a")
	c.Kill("b")
	testaid.Must(t, os.CopyFS(filepath.Join(c.Dir, "copy"), os.DirFS(filepath.Join(c.Dir, "b"))))
	c.Start("b", "--data-dir=copy", "--force-new-cluster")
	clitest.Settles(t, clitest.ExitOK, "status"+c.At("b"), "this is the only server")
	c.Kill("b")
	c.Start("a", witness)
	clitest.Settles(t, clitest.ExitFailed, "status"+c.At("a"), "Otherwise run both nodes")
	c.Start("b", witness)
	clitest.Settles(t, clitest.ExitOK, "status"+c.At("a"), "can lose 1 node")
	c.Kill("b")
	clitest.Settles(t, clitest.ExitFailed, "status"+c.At("a"), "a is running alone")
}

func TestStatusComparesTokens(t *testing.T) {
	t.Parallel()
	const old, next = "kq3vX9tB7mZp2LwR8cYd4HnF6sJg1AeU", "Tz5oWb8NxC2iVr7QhM4yKd9GfP3uEa6S"
	c := newCluster(t, "a", "b")
	c.Members.UseTLS()
	give := func(name string, tokens ...string) string {
		file := filepath.Join(c.Dir, name+".token")
		if err := os.WriteFile(file, []byte(strings.Join(tokens, "\n")), 0o600); err != nil {
			t.Fatal(err)
		}
		return "--token-file=" + file
	}
	c.Start("a", give("a", old))
	c.Start("b", give("b", old, next))
	clitest.Settles(t, clitest.ExitOK, "status"+c.At("a"), "leader up", "follower up", clitest.Warned)
	give("b", next)
	clitest.Settles(t, clitest.ExitFailed, "status"+c.At("a"), "a and b have no token in common")
	give("a", next)
	clitest.Settles(t, clitest.ExitOK, "status"+c.At("a"), clitest.Warned)
}
