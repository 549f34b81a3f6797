package status_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestStatusPage runs the commands of docs/status.md, and then shrinks the cluster to one node.
func TestStatusPage(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	text, err := os.ReadFile("../../../docs/status.md")
	testaid.Must(t, err)
	c := startTrio(t)
	for _, line := range regexp.MustCompile(`(?m)^    keelson ([^#\n]*)`).FindAllStringSubmatch(string(text), -1) {
		if args := strings.Replace(line[1], "--endpoints=unix:///run/keelson/keelson.sock", "", 1); strings.HasPrefix(args, "member leave") {
			// The answer may be lost with the node, on a busy machine.
			if _, stderr, code := clitest.Run(t, nil, strings.Fields(args+c.at("b"))...); code != clitest.ExitOK && !strings.Contains(stderr, "unknown whether b was removed") {
				t.Errorf("exit code %d: %s", code, stderr)
			}
		} else {
			clitest.Settles(t, clitest.ExitOK, args+c.at("a"))
		}
	}
	c.exitsRemoved("c")
	c.exitsRemoved("b")
	clitest.Settles(t, clitest.ExitFailed, "member leave"+c.at("b"), "a node that has left no longer runs")
	clitest.Settles(t, clitest.ExitOK, "member leave b"+c.at("b")+","+c.endpoint("a"), "nothing to remove")
	clitest.Settles(t, clitest.ExitFailed, "member leave"+c.at("a"), "the last voting node cannot be removed")
	clitest.Settles(t, clitest.ExitOK, "status"+c.at("a"), "a leader up", "!follower", clitest.Warned)
}
