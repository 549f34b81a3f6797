package status_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// newPair is a trio without c. Its nodes are not started.
func newPair(t *testing.T, scheme string) *trio {
	c := &trio{t: t, dir: testaid.ShortDir(t), nodes: make(map[string]*clitest.Process)}
	c.initial = fmt.Sprintf("--initial-cluster=a=%[1]s://%[2]s/pa,b=%[1]s://%[2]s/pb", scheme, c.dir)
	return c
}

// The old node and the witness would otherwise be a majority beside the forced node.
func TestForceFencesWitness(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	c, share := newPair(t, "unix"), t.TempDir()
	c.start("a", "--witness="+share)
	c.start("b", "--witness="+share)
	clitest.Settles(t, clitest.ExitOK, "status"+c.at("b"), "can lose 1 node", "The witness is on a local disk")
	c.kill("a")
	c.kill("b")
	c.start("b", "--force-new-cluster")
	clitest.Settles(t, clitest.ExitOK, "status"+c.at("b"), "this is the only server")
	c.kill("b")
	c.start("a", "--witness="+share)
	clitest.Settles(t, clitest.ExitFailed, "status"+c.at("a"), "a cannot take over: --force-new-cluster", "move its data directory aside")
}

// A forced copy revokes the vote of a witness whose cluster lives on.
func TestForcedCopyFencesWitness(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	c, witness := newPair(t, "unix"), "--witness="+t.TempDir()
	c.start("a", witness)
	c.start("b", witness)
	clitest.Settles(t, clitest.ExitOK, "status"+c.at("b"), "can lose 1 node")
	c.kill("a")
	c.kill("b")
	testaid.Must(t, os.CopyFS(filepath.Join(c.dir, "copy"), os.DirFS(filepath.Join(c.dir, "b"))))
	c.start("b", "--data-dir=copy", "--force-new-cluster")
	clitest.Settles(t, clitest.ExitOK, "status"+c.at("b"), "this is the only server")
	c.kill("b")
	c.start("a", witness)
	clitest.Settles(t, clitest.ExitFailed, "status"+c.at("a"), "Otherwise run both nodes")
	c.start("b", witness)
	clitest.Settles(t, clitest.ExitOK, "status"+c.at("a"), "can lose 1 node")
	c.kill("b")
	clitest.Settles(t, clitest.ExitFailed, "status"+c.at("a"), "a is running alone")
}

func TestStatusComparesTokens(t *testing.T) {
	t.Parallel()
	const old, next = "kq3vX9tB7mZp2LwR8cYd4HnF6sJg1AeU", "Tz5oWb8NxC2iVr7QhM4yKd9GfP3uEa6S"
	c := newPair(t, "unixs")
	give := func(name string, tokens ...string) string {
		file := filepath.Join(c.dir, name+".token")
		if err := os.WriteFile(file, []byte(strings.Join(tokens, "\n")), 0o600); err != nil {
			t.Fatal(err)
		}
		return "--token-file=" + file
	}
	c.start("a", give("a", old))
	c.start("b", give("b", old, next))
	clitest.Settles(t, clitest.ExitOK, "status"+c.at("a"), "leader up", "follower up", clitest.Warned)
	give("b", next)
	clitest.Settles(t, clitest.ExitFailed, "status"+c.at("a"), "a and b have no token in common")
	give("a", next)
	clitest.Settles(t, clitest.ExitOK, "status"+c.at("a"), clitest.Warned)
}
