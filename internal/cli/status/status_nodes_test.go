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

func TestStatusAtPeerPort(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "a", "b")
	c.Members.UseTLS()
	token := filepath.Join(c.Dir, "token")
	testaid.Must(t, os.WriteFile(token, []byte("kq3vX9tB7mZp2LwR8cYd4HnF6sJg1AeU"), 0o600))
	c.Start("a", "--token-file="+token)
	c.Start("b", "--token-file="+token)
	for _, scheme := range []string{"unixs", "unix"} {
		clitest.Settles(t, clitest.ExitFailed, "status --endpoints="+scheme+"://"+c.Dir+"/pa", "this is the peer port of a cluster node")
	}
	clitest.Settles(t, clitest.ExitOK, "status"+c.At("a"), clitest.Warned)
}

// TestStatusOfLearnerBesideWitness follows the advice for a learner that waits for a dead voter.
func TestStatusOfLearnerBesideWitness(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	c, flag := newCluster(t, "a", "b"), "--witness="+t.TempDir()
	status := "status" + c.At("a")
	c.Start("a", flag)
	for {
		c.Start("b", flag)
		clitest.Settles(t, clitest.ExitOK, status, "can lose 1 node")
		c.Kill("b")
		if strings.Contains(clitest.Settles(t, clitest.ExitFailed, status, "alone"), "a is running alone") {
			break // otherwise, on a busy machine, b had begun to run alone
		}
	}
	c.Start("c", flag, "--initial-cluster=", "--join=unix://"+c.Dir+"/pa", "--listen-peer-urls=unix://"+c.Dir+"/pc")
	clitest.Settles(t, clitest.ExitFailed, status, "c is a learner", "It cannot be promoted while b is down")
	clitest.Settles(t, clitest.ExitOK, "member remove b"+c.At("a"))
	clitest.Settles(t, clitest.ExitOK, status, "can lose 1 node")
}
