package modify

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/kube/activity/audit"
	"github.com/keelson-io/keelson/internal/kube/apply"
	"github.com/keelson-io/keelson/internal/kube/undelete"
	"github.com/keelson-io/keelson/internal/kube/undo"
	"github.com/keelson-io/keelson/internal/kube/undo/decide"
)

// runReport is the JSON output of undo, and of undelete --apply. A script gets it even if the command fails.
type runReport struct {
	Revision int64     `json:"revision,omitempty"`
	Time     time.Time `json:"time,omitzero"`
	DryRun   bool      `json:"dryRun"`

	Steps     []objectReport `json:"steps,omitzero"`
	Problems  []objectReport `json:"problems,omitzero"`
	Left      []objectReport `json:"left"`
	Outcomes  []objectReport `json:"outcomes"`
	Warnings  []string       `json:"warnings"`
	NextSteps []string       `json:"nextSteps"`
	Options   []string       `json:"options,omitempty"` // commands that can destroy data

	Revert string `json:"revert,omitempty"` // the command that undoes an undo
	Error  string `json:"error,omitempty"`
}

// objectReport names an object as log -o json does.
type objectReport struct {
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`

	Action decide.Action `json:"action,omitempty"` // of a step
	Reason string        `json:"reason,omitempty"` // why it is left; the value for --include, if there is one
	Result string        `json:"result,omitempty"` // of an outcome

	Change string       `json:"change,omitempty"`
	By     []string     `json:"by,omitempty"`
	Users  []audit.User `json:"users,omitempty"`
	Time   time.Time    `json:"time,omitzero"`

	Text  string   `json:"text,omitempty"`
	Diff  []string `json:"diff,omitempty"`
	Notes []string `json:"notes,omitempty"`
}

func newRunReport(dryRun bool) *runReport {
	return &runReport{DryRun: dryRun, Left: []objectReport{}, Outcomes: []objectReport{}, Warnings: []string{}, NextSteps: []string{}}
}

// describeObject takes a title as query.Entry.FullTitle writes it.
func describeObject(title, text string, c decide.Cause) objectReport {
	o := objectReport{Name: title, Text: text, Change: c.Event, By: c.By, Time: c.Time.UTC()}
	if i := strings.LastIndex(title, " -n "); i >= 0 {
		o.Name, o.Namespace = title[:i], title[i+len(" -n "):]
	}
	o.Users = slices.DeleteFunc(slices.Clone(c.Users), func(u audit.User) bool { return u.Name == "" })
	return o
}

func (r *runReport) addUndo(p *undo.Plan, commands undoCommands) {
	r.Revision, r.Time = p.Revision, p.Time.UTC()
	r.Steps, r.Problems = []objectReport{}, []objectReport{}
	for _, s := range p.Steps {
		o := describeObject(s.Title, "", s.Cause)
		o.Action, o.Notes = s.Action, s.Notes
		for _, l := range p.Diff(s) {
			o.Diff = append(o.Diff, l.Label+l.Removed+l.Arrow()+l.Added)
		}
		r.Steps = append(r.Steps, o)
	}
	for _, left := range p.Left {
		o := describeObject(left.Title, left.Text, left.Cause)
		o.Reason = string(left.Reason)
		r.Left = append(r.Left, o)
	}
	for _, problem := range p.Problems {
		r.Problems = append(r.Problems, describeObject(problem.Title, problem.Text, decide.Cause{}))
	}
	r.Warnings = append(r.Warnings, p.Warnings...)
	r.NextSteps = append(r.NextSteps, commands.script(p.Advice)...)
	r.Options = commands.options(p.Options)
}

func (r *runReport) addUndelete(p *undelete.Plan, sum undelete.Result) {
	for _, reason := range slices.Sorted(maps.Keys(p.Skipped)) {
		for _, kind := range slices.Sorted(maps.Keys(p.Skipped[reason])) {
			for _, title := range p.Skipped[reason][kind] {
				o := describeObject(title, p.Explain(reason), decide.Cause{})
				o.Reason = reason.Override()
				r.Left = append(r.Left, o)
			}
		}
	}
	r.Warnings = append(r.Warnings, slices.Concat(p.Lost, sum.Warnings, p.Warnings)...)
	r.NextSteps = append(r.NextSteps, sum.Advice...)
}

var resultNames = map[apply.Result]string{apply.Done: "done", apply.Noted: "noted", apply.Exists: "exists", apply.Failed: "failed"}

func (r *runReport) addOutcome(outcome apply.Outcome) {
	o := describeObject(outcome.Title, outcome.Text, decide.Cause{})
	o.Result = resultNames[outcome.Result]
	if errors.Is(outcome.Err, apply.ErrUnknown) {
		o.Result = "unknown"
	}
	r.Outcomes = append(r.Outcomes, o)
}

// finish prints the report with the command's error, and returns that error.
func (r *runReport) finish(cmd *cobra.Command, err error) error {
	if err != nil {
		r.Error = err.Error()
	}
	return errors.Join(err, cli.PrintJSON(cmd, r))
}
