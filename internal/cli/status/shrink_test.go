package status_test

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestShrink shrinks a cluster to one node.
func TestShrink(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c := startTrio(t)
	for _, command := range []string{"status", "status -o json", "member list", "member remove c"} {
		clitest.Settles(t, clitest.ExitOK, command+c.at("a"))
	}
	// The answer may be lost with the node, on a busy machine.
	_, stderr, code := clitest.Run(t, nil, strings.Fields("member leave"+c.at("b"))...)
	if code != clitest.ExitOK && !strings.Contains(stderr, "unknown whether b was removed") {
		t.Errorf("exit code %d: %s", code, stderr)
	}
	c.exitsRemoved("c")
	c.exitsRemoved("b")
	clitest.Settles(t, clitest.ExitFailed, "member leave"+c.at("b"), "a node that has left no longer runs")
	clitest.Settles(t, clitest.ExitOK, "member leave b"+c.at("b")+","+c.endpoint("a"), "nothing to remove")
	clitest.Settles(t, clitest.ExitFailed, "member leave"+c.at("a"), "the last voting node cannot be removed")
	clitest.Settles(t, clitest.ExitOK, "status"+c.at("a"), "a leader up", "!follower", clitest.Warned)
}
