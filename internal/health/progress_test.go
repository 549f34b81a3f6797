package health

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/lease/duty"
)

func TestJudgeProgress(t *testing.T) {
	for _, c := range []struct {
		change      func(a, b, c *Node)
		codes, text string
	}{
		{func(a, _, _ *Node) { a.Progress.SyncSeconds = 0.3 }, "", "All is well"},
		{func(a, _, _ *Node) { a.Progress.SyncSeconds = 0.5 }, "disk-slow", "The disk of a is slow: a sync takes 0.5 s"},
		{func(a, _, _ *Node) { a.Stalled, a.Serving = true, false }, "disk-stalled", "the disk of a hangs"},
		{func(a, _, _ *Node) { a.Progress.Blocked = "its link is stuck" }, "write-stalled", "cannot lose another node"},
		{func(a, _, _ *Node) { a.Progress.Blocked, a.Serving = "x", false }, "behind", "a answers"},
		{func(a, _, _ *Node) { a.Progress.SlowLinks = []string{"b"} }, "link-slow", "between a and b"},
		{func(a, b, _ *Node) { a.Progress.SlowLinks, b.Progress.SlowLinks = []string{"c"}, []string{"c"} }, "link-slow", "link of c"},
		{func(a, _, _ *Node) { a.Progress.SlowLinks, a.Unreachable = []string{"b"}, []string{"b"} }, "link", "cannot connect"},
		{func(a, b, _ *Node) {
			a.Role, a.Serving, a.Progress.Snapshot, b.Progress.SlowLinks = Learner, false, &Transfer{1 << 20, 4 << 20}, []string{"a"}
		}, "snapshot", "1.0 MiB of about 4.0 MiB"},
		{func(a, _, c *Node) {
			a.State, c.Progress.Hears, c.Progress.SlowLinks = Down, []string{"a"}, []string{"a"}
		}, "down", "seems to be running"},
		{func(a, _, _ *Node) { a.State, a.Cause = Down, causeSlowHandshake }, "down", "MTU"},
		{func(a, _, _ *Node) { a.Progress.Takeover = &Takeover{"b", "a slow disk", 120} }, "", "b was holding up writes, because of a slow disk"},
		{func(a, _, _ *Node) { a.Progress.Takeover = &Takeover{From: "removed"} }, "", "All is well"},
		{func(a, _, _ *Node) { a.Progress.Slow = true }, "", "All is well"},
		{func(a, b, _ *Node) { a.Progress.Slow, b.Progress.Fast = true, true }, "", "its link to the database or its CPU is slow"},
		{func(a, _, _ *Node) { a.Progress.Handover = &duty.Handover{Stuck: []duty.Kind{duty.Snapshots}, At: now} }, "", "progress with snapshots."},
		{func(a, b, c *Node) {
			a.State, a.Cause, b.Continuous, c.Continuous = Down, causeSlowHandshake, &Continuous{}, &Continuous{}
		}, "down", "seems to be running"},
	} {
		r := soundCluster()
		c.change(&r.Nodes[0], &r.Nodes[1], &r.Nodes[2])
		r.Judge()
		var codes []string
		for _, p := range r.Problems {
			codes = append(codes, p.Code)
		}
		if text := r.Text(); strings.Join(codes, " ") != c.codes || !strings.Contains(text, c.text) || strings.Contains(text, "member remove") {
			t.Errorf("got %q, want %q with %q, and no removal:\n%s", codes, c.codes, c.text, text)
		}
	}
}
