package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/base/units"
)

// Line is one fact about the whole datastore.
type Line struct{ Topic, Text string }

// Summary returns the facts about the whole datastore.
func (r *Report) Summary() []Line {
	if r.fullest() == nil { // nobody has answered
		return nil
	}
	lines := []Line{{"Failures", r.tolerance()}, {"Size", r.size()}, {"Alarms", r.alarmList()}, {"Certificates", r.firstExpiry()}}
	if n := r.withWitness((*Witness).votes); n != nil {
		lines = append(lines, Line{"Witness", n.Witness.Location})
	}
	if n := r.shipper(); n != nil {
		text := "not being shipped"
		if c := n.Continuous; c.Active && !c.Conflict {
			text = units.Span(seconds(c.LagSeconds)) + " behind"
		}
		lines = append(lines, Line{"Continuous backup", text})
	}
	lines = append(lines, r.lastAction()...)
	if i := slices.IndexFunc(r.Nodes, func(n Node) bool { return n.Role == Lessor }); i >= 0 {
		lines = append(lines, Line{"Lessor", r.Nodes[i].Label() + " expires leases and makes the backups"})
	}
	if r.SiteID != "" {
		lines = append(lines, Line{"Site", r.SiteID})
	}
	return append(append(lines, Line{"Last backup", r.backupAge()}), r.reach()...)
}

func (r *Report) tolerance() string {
	kind := "node"
	if r.shared() {
		kind = "instance"
	}
	switch {
	case !r.Serving() && r.Datastore == Cluster && r.count(func(n *Node) bool { return n.State == Down }) > 0:
		return "the data is unavailable on the nodes that answer" // the others may serve behind a partition
	case !r.Serving():
		return "the data is unavailable"
	case r.Tolerates == nil:
		return "unknown"
	case len(r.Nodes) == 1:
		return "none tolerated: this is the only server"
	case *r.Tolerates == 0:
		return "cannot lose another " + kind
	}
	return "can lose " + plural(*r.Tolerates, kind) + " and keep serving"
}

func (r *Report) size() string {
	n := r.fullest()
	if n.Quota <= 0 {
		return printable.Bytes(cmp.Or(n.InUse, n.Size))
	}
	return fmt.Sprintf("%s of %s (%d%%)", printable.Bytes(n.used()), printable.Bytes(n.Quota), percent(n.used(), n.Quota))
}

func (r *Report) alarmList() string {
	var types []string
	for _, a := range r.alarms() {
		types = append(types, a.Type)
	}
	slices.Sort(types)
	return cmp.Or(strings.Join(slices.Compact(types), ", "), "none")
}

// orUnknown returns text if every node has reported in full.
func (r *Report) orUnknown(text string) string {
	if r.count(func(n *Node) bool { return !n.Complete }) > 0 {
		return "unknown"
	}
	return text
}

func (r *Report) firstExpiry() string {
	text, first := r.orUnknown("none that expires"), time.Time{}
	for _, n := range r.Nodes {
		for _, use := range slices.Sorted(maps.Keys(n.Certificates)) {
			if at := n.Certificates[use]; first.IsZero() || at.Before(first) {
				text, first = fmt.Sprintf("the first %s (%s, on %s)", expiry(at.Sub(r.Time)), use, n.Label()), at
			}
		}
	}
	return text
}

func (r *Report) backupAge() string {
	scope := ""
	if r.shipper() != nil {
		scope = " (counts only scheduled snapshots)"
	}
	switch b := r.lastBackup(); {
	case b == nil && r.shipper() != nil:
		return "see the continuous backup"
	case b == nil:
		return r.orUnknown("none is scheduled")
	case b.Last.IsZero() && b.Future:
		return "dated after the server's clock" + scope
	case b.Last.IsZero():
		return "none yet" + scope
	default:
		return units.Span(r.Time.Sub(b.Last)) + " ago" + scope
	}
}

// Conclusion is the verdict as a sentence.
func (r *Report) Conclusion() string {
	switch r.Verdict {
	case OK:
		if len(r.Warnings) > 0 {
			return "No problem found, but see the warnings."
		}
		return "All is well."
	case Unknown:
		return "Not everything could be checked."
	}
	return plural(len(r.Problems), "problem") + " found."
}

// Condition is the node's state in a table.
func (n *Node) Condition() string {
	if n.State == Up && !n.Serving && n.Role != Learner {
		return "not serving"
	}
	return n.State
}

// defaultName is the name of a server without --name.
const defaultName = "default"

// inSentence marks a label that would not read as a name.
func inSentence(label string) string {
	if label == defaultName {
		return `the server "` + label + `"`
	}
	return label
}

// Text returns a judged report for a terminal.
func (r *Report) Text() string {
	var b strings.Builder
	if via := r.Node(r.Via); via != nil {
		store := strings.TrimSpace(cmp.Or(r.Datastore, "server") + " " + r.ClusterID)
		server := inSentence(via.Label())
		if via.Label() == defaultName && via.Hostname != "" {
			server += " on " + via.Hostname
		}
		fmt.Fprintf(&b, "%s, as seen from %s\n\n", printable.Line(store), printable.Line(server))
	}
	rows := [][]string{{"NAME", "ROLE", "STATE", "LAG", "VERSION", "SIZE", "FREE DISK"}}
	for _, n := range r.Nodes {
		var lag, size, free string
		if n.Lag != nil {
			lag = fmt.Sprint(*n.Lag)
		}
		if n.Size > 0 {
			size = printable.Bytes(n.Size)
		}
		if n.Disk != nil {
			free = printable.Bytes(n.Disk.Free)
		}
		rows = append(rows, []string{n.Label(), n.Role, n.Condition(), lag, n.Version, size, free})
	}
	if len(r.Nodes) > 0 {
		b.WriteString(Table(rows))
	}
	if lines := r.Summary(); lines != nil {
		rows = nil
		for _, l := range lines {
			rows = append(rows, []string{l.Topic + ":", l.Text})
		}
		b.WriteString("\n" + Table(rows))
	}
	for _, note := range r.Notes {
		if rest, ok := strings.CutPrefix(note, warningFrom+defaultName+":"); ok { // the JSON keeps its wording
			note = warningFrom + inSentence(defaultName) + ":" + rest
		}
		fmt.Fprintf(&b, "\nNote: %s\n", printable.Line(note))
	}
	fmt.Fprintf(&b, "\n%s\n", r.Conclusion())
	for _, p := range r.Problems {
		fmt.Fprintf(&b, "\n* %s\n  Next: %s\n", printable.Line(p.Text), printable.Line(p.Next))
	}
	return strings.TrimPrefix(b.String(), "\n")
}

// Table aligns rows, and makes their cells safe for a terminal.
func Table(rows [][]string) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, cell := range row {
			cells[i] = cmp.Or(printable.Line(cell), "-")
		}
		fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	_ = w.Flush() // a Builder never fails
	return b.String()
}

func expiry(left time.Duration) string {
	if left < 0 {
		return "expired " + units.Span(-left) + " ago"
	}
	return "expires in " + units.Span(left)
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

func plural(n int, noun string) string { return english.Plural(n, noun, "") }
