package inspect

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/units"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/internal/kube/undo"
	"github.com/keelson-io/keelson/internal/kube/undo/decide"
	"github.com/keelson-io/keelson/internal/kube/writers"
)

// leftHeadings explain what a plan leaves, and how to include it. The most important come last.
var leftHeadings = []struct {
	reason decide.Reason
	text   string
}{
	{decide.Controlled, "Left to controllers (--include=controlled overrides this):"},
	{decide.OtherWriters, "Left, because --by does not name their writers:"},
	{decide.Excluded, "Left because of --exclude:"},
	{decide.Protected, "Left because of the annotation " + decide.ProtectAnnotation + " (the value false overrides this):"},
	{decide.Owners, "Left, because undo does not change the owners of an object:"},
	{decide.Finalizers, "Left, because a controller may have to clean up (--include=finalizers overrides this):"},
	{decide.Jobs, "Left, because they would run again (--include=jobs overrides this):"},
	{decide.Suspended, "Left, so that the sync stays suspended (--include=suspended resumes it):"},
	{decide.Unattributed, "Left, because Kubernetes has not recorded their writer (add unknown to --by to include them):"},
	{decide.Doubtful, "Left, because their writer may be a controller (--include=doubtful overrides this):"},
	{decide.Encrypted, "Left, because keelson cannot decrypt them:"},
	{decide.Outside, "Left, because they are outside the selection:"},
	{decide.Data, "Left to protect data (--include=data overrides this):"},
	{decide.Refused, "Left, because the API server refuses the earlier values:"},
	{decide.LostVolume, "Claims WITHOUT their earlier data:"},
}

// bases explain the verdicts on writers. Where there is an object as evidence, it follows.
var bases = map[writers.Basis]string{
	writers.Tool:         "a tool of people and pipelines",
	writers.Deploys:      "a pipeline, because it marks objects as deployment tools do",
	writers.NoSign:       "a pipeline, because it edits ordinary objects and shows no sign of a controller",
	writers.Unusual:      "may be a controller, because it writes custom resources, nodes or objects that have a controller",
	writers.Named:        "a controller, by its name",
	writers.WritesStatus: "a controller, because it writes the status of ",
	writers.HoldsLease:   "a controller, because it holds ",
	writers.Rewrites:     "a controller, because it keeps rewriting ",
}

// maxEveryday limits the lists of what controllers and other writers have changed. Claims, Secrets and nodes are always listed.
const maxEveryday = 15

// planPrinter formats a plan for the terminal and the web UI.
type planPrinter struct {
	*undo.Plan
	commands undoCommands
	now      time.Time // its zone is the reader's
}

func (p planPrinter) String() string {
	var b strings.Builder
	switch {
	case len(p.Steps) > 0:
		fmt.Fprintf(&b, "Back to %s:\n", p.moment())
	case p.Settled():
		fmt.Fprintf(&b, "Nothing to undo since %s.\n", p.moment())
	default:
		fmt.Fprintf(&b, "The plan has no steps, but objects still differ from %s.\n", p.moment())
	}
	for _, s := range p.Steps {
		fmt.Fprintf(&b, "  %-8s  %s\n", s.Action, p.withCause(s.Title, s.Cause))
		for _, line := range p.Diff(s) {
			fmt.Fprintf(&b, "              %s\n", line)
		}
		for _, note := range s.Notes {
			fmt.Fprintf(&b, "              ! %s\n", escape(note))
		}
	}
	var verdicts, problems []string
	for _, v := range p.Writers {
		verdicts = append(verdicts, cmp.Or(v.Writer, writers.Text(nil))+": "+bases[v.Basis]+v.Where)
	}
	slices.Sort(verdicts)
	b.WriteString(section("Writers:", verdicts) + section("Warnings:", p.Warnings))
	for _, h := range leftHeadings {
		b.WriteString(section(h.text, p.left(h.reason)))
	}
	for _, problem := range p.Problems {
		problems = append(problems, problem.Title+": "+problem.Text+objects.DecryptAdvice(problem.Err))
	}
	b.WriteString(section("Cannot be taken back:", problems) + p.commands.nextSteps(p.Advice))
	return b.String()
}

func section(heading string, lines []string) string {
	if len(lines) == 0 {
		return ""
	}
	text := heading + "\n"
	for _, line := range lines {
		text += "  " + escape(line) + "\n"
	}
	return text
}

func (p planPrinter) moment() string {
	if p.Time.IsZero() {
		return fmt.Sprintf("revision %d, whose time is unknown", p.Revision)
	}
	return fmt.Sprintf("revision %d, %s (%s ago)", p.Revision, p.Time.In(p.now.Location()).Format(time.DateTime+" MST"), units.Span(p.now.Sub(p.Time)))
}

func (p planPrinter) left(reason decide.Reason) (lines []string) {
	more := 0
	for _, r := range p.Left {
		switch {
		case r.Reason != reason:
		case len(lines) >= maxEveryday && !r.Vital() && (reason == decide.Controlled || reason == decide.OtherWriters):
			more++
		case r.Text == "":
			lines = append(lines, r.Title+": "+p.cause(r.Cause))
		default:
			lines = append(lines, p.withCause(r.Title+": "+r.Text, r.Cause))
		}
	}
	if more > 0 {
		lines = append(lines, fmt.Sprintf("… %d more", more))
	}
	return lines
}

func (p planPrinter) withCause(text string, c decide.Cause) string {
	if c.Event == "" {
		return text
	}
	return text + " (" + p.cause(c) + ")"
}

func (p planPrinter) cause(c decide.Cause) string {
	text := c.Event + " by " + writers.Text(c.By)
	if !c.Time.IsZero() {
		text += " at " + strings.TrimPrefix(c.Time.In(p.now.Location()).Format(time.DateTime), p.now.Format(time.DateOnly+" "))
	}
	if c.Manager != "" {
		text += ", managed by " + escape(c.Manager)
	}
	return text
}
