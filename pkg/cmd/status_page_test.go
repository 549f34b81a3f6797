package cmd

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestStatusPage runs the commands of docs/status.md, and then shrinks the cluster to one node.
func TestStatusPage(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../docs/status.md")
	must(t, err)
	c := startTrio(t)
	for _, line := range regexp.MustCompile(`(?m)^    keelson ([^#\n]*)`).FindAllStringSubmatch(string(text), -1) {
		if args := strings.Replace(line[1], "--endpoints=unix:///run/keelson/keelson.sock", "", 1); strings.HasPrefix(args, "member leave") {
			// The answer may be lost with the node, on a busy machine.
			if _, stderr, code := keelson(t, nil, strings.Fields(args+c.at("b"))...); code != exitOK && !strings.Contains(stderr, "unknown whether b was removed") {
				t.Errorf("exit code %d: %s", code, stderr)
			}
		} else {
			settles(t, exitOK, args+c.at("a"))
		}
	}
	c.exitsRemoved("c")
	c.exitsRemoved("b")
	settles(t, exitFailed, "member leave"+c.at("b"), "a node that has left no longer runs")
	settles(t, exitOK, "member leave b"+c.at("b")+","+c.endpoint("a"), "nothing to remove")
	settles(t, exitFailed, "member leave"+c.at("a"), "the last voting node cannot be removed")
	settles(t, exitOK, "status"+c.at("a"), "a leader up", "!follower", allWell)
}
