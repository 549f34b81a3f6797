package webdata

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/web"
)

// Health converts the report of keelson status.
func Health(r *health.Report) (*web.Health, []web.Node) {
	summary := &web.Health{Verdict: r.Conclusion(), Well: r.Verdict == health.OK, Facts: slices.Clone(r.Notes)}
	for _, w := range r.Warnings {
		summary.Warnings = append(summary.Warnings, w.Note())
		summary.Facts = slices.DeleteFunc(summary.Facts, func(note string) bool { return note == w.Note() })
	}
	for _, line := range r.Summary() {
		summary.Rows = append(summary.Rows, [2]string{line.Topic, line.Text})
	}
	texts := make(map[string][]string) // by node
	for _, p := range r.Problems {
		summary.Problems = append(summary.Problems, p.Text+" Next: "+pageAdvice(p.Next))
		texts[p.Node] = append(texts[p.Node], p.Text)
	}
	var nodes []web.Node
	for _, n := range r.Nodes {
		nodes = append(nodes, nodeOf(&n, texts[n.Label()]))
	}
	return summary, nodes
}

// pageAdvice adapts the advice of keelson status, whose flags keelson web does not have.
func pageAdvice(next string) string {
	if strings.Contains(next, "--endpoints") || strings.Contains(next, "--timeout") {
		return next + " (--endpoints and --timeout are flags of keelson status. To change the address of the server for this page, use --from.)"
	}
	return next
}

func nodeOf(n *health.Node, problems []string) web.Node {
	node := web.Node{
		Endpoint: n.Endpoint, Name: n.Label(), Version: n.EtcdVersion, Release: n.Version, Leader: n.Role == health.Leader,
		Size: n.Size, InUse: n.InUse, Quota: n.Quota, Down: n.State != health.Up, Problems: problems,
		Answers: time.Duration(n.ReadSeconds * float64(time.Second)).Round(10 * time.Microsecond),
	}
	if n.Backup != nil {
		node.BackupsScheduled, node.LastBackup = true, n.Backup.Last
	}
	details := []string{strings.TrimPrefix(n.Role+", "+n.Condition(), ", ")}
	if n.Lag != nil {
		details = append(details, "lag "+strconv.FormatUint(*n.Lag, 10))
	}
	if n.Disk != nil {
		details = append(details, printable.Bytes(n.Disk.Free)+" of free disk space")
	}
	node.Details = strings.Join(details, ", ")
	return node
}
