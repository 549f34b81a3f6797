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
		clitest.Settles(t, clitest.ExitOK, command+c.At("a"))
	}
	// The answer may be lost with the node, on a busy machine.
	_, stderr, code := clitest.Run(t, nil, strings.Fields("member leave"+c.At("b"))...)
	if code != clitest.ExitOK && !strings.Contains(stderr, "unknown whether b was removed") {
		t.Errorf("exit code %d: %s", code, stderr)
	}
	exitsRemoved(t, c.Nodes["c"])
	exitsRemoved(t, c.Nodes["b"])
	clitest.Settles(t, clitest.ExitFailed, "member leave"+c.At("b"), "a node that has left no longer runs")
	clitest.Settles(t, clitest.ExitOK, "member leave b"+c.At("b")+","+c.Endpoint("a"), "nothing to remove")
	clitest.Settles(t, clitest.ExitFailed, "member leave"+c.At("a"), "the last voting node cannot be removed")
	clitest.Settles(t, clitest.ExitOK, "status"+c.At("a"), "a leader up", "!follower", clitest.Warned)
}
