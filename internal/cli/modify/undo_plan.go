package modify

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/units"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/kube/activity/audit"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/kube/undo"
	"github.com/keelson-io/keelson/internal/kube/undo/decide"
	"github.com/keelson-io/keelson/internal/web"
)

// leftHeadings explain what a plan leaves, and how to include it. The most important come last.
var leftHeadings = []struct {
	reason decide.Reason
	text   string
}{
	{decide.Controlled, "Left to controllers (--include=controlled overrides this):"},
	{decide.OtherWriters, "Left, because --by does not name their writers:"},
	{decide.Later, "Left, because they were changed after --" + untilFlag + ":"},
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
	{decide.Revoked, "Left, because deleting a token revokes it (to bring one back, name it):"},
	{decide.Secrets, "Left, because a Secret may be the only copy (--include=secrets overrides this):"},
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
	writers.Reacts:       "a controller, because it has only reacted to ",
	writers.Rewrites:     "a controller, because it keeps rewriting ",
}

// maxEveryday limits the lists of what controllers and other writers have changed. Claims, Secrets and nodes are always listed.
const maxEveryday = 15

// planPrinter formats a plan for the terminal and the web UI.
type planPrinter struct {
	*undo.Plan
	commands undoCommands
	now      time.Time // its zone is the reader's
	whole    bool      // it ignores maxEveryday, because the reader has no -o json
}

// PlanLines formats a plan for the web UI. command applies it, and flags make another undo use the same store and revision.
func PlanLines(plan *undo.Plan, command, flags string, now time.Time) [][]web.Span {
	return planPrinter{plan, newUndoCommands(plan, command, flags), now, true}.lines()
}

// planColors has the terminal's colors for the styles of the web UI. An action's name is its style.
var planColors = map[string]cli.Color{
	string(decide.Revert): cli.Cyan, string(decide.Recreate): cli.Green, string(decide.Complete): cli.Green, string(decide.Delete): cli.BoldRed,
	string(decide.Retain): cli.Green, "heading": cli.Bold, "old": cli.Red, "new": cli.Green, "note": cli.Yellow,
}

func (p planPrinter) title() string {
	switch {
	case len(p.Steps) > 0:
		return "Back to " + p.moment() + ":"
	case p.Settled():
		return "Nothing to undo since " + p.moment() + "."
	}
	return "The plan has no steps, but objects still differ from " + p.moment() + "."
}

func (p planPrinter) lines() (lines [][]web.Span) {
	const indent = "              "
	add := func(spans ...web.Span) { lines = append(lines, spans) }
	if p.Operation != nil {
		add(web.Span{Style: "heading", Text: "Only this operation: " + escape(p.Operation.Describe().Headline)})
	}
	add(web.Span{Style: "heading", Text: p.title()})
	for _, s := range p.Steps {
		add(web.Span{Style: string(s.Action), Text: fmt.Sprintf("  %-8s  ", s.Action)}, web.Span{Text: s.Title}, web.Span{Style: "dim", Text: p.withCause("", s.Cause)})
		for _, l := range p.Diff(s) {
			add(web.Span{Style: "field", Text: indent + l.Label}, web.Span{Style: "old", Text: l.Removed}, web.Span{Text: l.Arrow()}, web.Span{Style: "new", Text: l.Added})
		}
		for _, note := range s.Notes {
			add(web.Span{Style: "note", Text: indent + "! " + escape(note)})
		}
	}
	for line := range strings.Lines(p.remarks()) {
		span := web.Span{Style: "heading", Text: strings.TrimSuffix(line, "\n")}
		if line[0] == ' ' {
			span.Style = "remark"
		}
		add(span)
	}
	return lines
}

// remarks returns the sections that follow the steps.
func (p planPrinter) remarks() string {
	var b strings.Builder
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
		problems = append(problems, problem.Title+": "+problem.Text+query.DecryptAdvice(problem.Err))
	}
	b.WriteString(section("Later, and only if you need to:", p.commands.options(p.Options)))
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
	more, everyday := 0, reason == decide.Controlled || reason == decide.OtherWriters
	for _, r := range p.Left {
		switch {
		case r.Reason != reason:
		case len(lines) >= maxEveryday && !r.Vital() && everyday && !p.whole:
			more++
		case r.Text == "":
			lines = append(lines, r.Title+": "+p.cause(r.Cause))
		default:
			lines = append(lines, p.withCause(r.Title+": "+r.Text, r.Cause))
		}
	}
	if more > 0 {
		lines = append(lines, fmt.Sprintf("… %d more; -o json lists them", more))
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
	if slices.ContainsFunc(c.Users, func(u audit.User) bool { return u.Name != "" }) {
		var users []string
		for _, u := range c.Users {
			users = append(users, writers.WithUser(u, nil))
		}
		text = c.Event + " by " + strings.Join(users, ",")
		if len(c.By) > 0 {
			text += " with " + writers.Text(c.By)
		}
	}
	if !c.Time.IsZero() {
		text += " at " + cli.Clock(c.Time, p.now)
	}
	if c.Manager != "" {
		text += ", managed by " + escape(c.Manager)
	}
	return text
}
