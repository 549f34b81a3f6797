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

func TestStatusAtPeerPort(t *testing.T) {
	t.Parallel()
	c := newPair(t, "unixs")
	token := filepath.Join(c.dir, "token")
	testaid.Must(t, os.WriteFile(token, []byte("kq3vX9tB7mZp2LwR8cYd4HnF6sJg1AeU"), 0o600))
	c.start("a", "--token-file="+token)
	c.start("b", "--token-file="+token)
	for _, scheme := range []string{"unixs", "unix"} {
		clitest.Settles(t, clitest.ExitFailed, "status --endpoints="+scheme+"://"+c.dir+"/pa", "this is the peer port of a cluster node")
	}
	clitest.Settles(t, clitest.ExitOK, "status"+c.at("a"), clitest.Warned)
}

// TestStatusOfLearnerBesideWitness follows the advice for a learner that waits for a dead voter.
func TestStatusOfLearnerBesideWitness(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	c, flag := newPair(t, "unix"), "--witness="+t.TempDir()
	status := "status" + c.at("a")
	c.start("a", flag)
	for {
		c.start("b", flag)
		clitest.Settles(t, clitest.ExitOK, status, "can lose 1 node")
		c.kill("b")
		if strings.Contains(clitest.Settles(t, clitest.ExitFailed, status, "alone"), "a is running alone") {
			break // otherwise, on a busy machine, b had begun to run alone
		}
	}
	c.initial = fmt.Sprintf("--join=unix://%s/pa", c.dir)
	c.start("c", flag, "--listen-peer-urls=unix://"+c.dir+"/pc")
	clitest.Settles(t, clitest.ExitFailed, status, "c is a learner", "It cannot be promoted while b is down")
	clitest.Settles(t, clitest.ExitOK, "member remove b"+c.at("a"))
	clitest.Settles(t, clitest.ExitOK, status, "can lose 1 node")
}
