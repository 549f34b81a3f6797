package decide_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/operations"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/change"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/kube/undelete"
	"github.com/keelson-io/keelson/internal/kube/undo"
	"github.com/keelson-io/keelson/internal/kube/undo/decide"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestCases plays the cases in testdata/Cases. To add one, write its lines and run make transcripts,
// which fills in the indented plans. The lines are:
//
//	# TEXT                       begin a case, with an empty store
//	MANAGER OBJECT[,…] [YAML]    merge fields into objects; see history.write
//	bind CLAIM[,…]               give claims volumes of the same names, with the policy Delete
//	delete OBJECT[,…]
//	terminate OBJECT[,…]         begin a deletion
//	encrypt OBJECT PROVIDER      make the newest version unreadable
//	thin OBJECT                  likewise, as a full history does
//	moment                       the revision to go back to
//	later [DURATION]             pause, and make the following writes within one second
//	log                          list the operations since the moment
//	$ [TYPE/NAME…] [FLAG=VALUE…] plan an undo, by default of all namespaces; the flags are n, by, op, until, exclude,
//	                             include, and refuse for a volume that cannot be retained
//	undelete TYPE/NAME…          plan an undelete with --apply
//	managers                     list the field managers that the last plan leaves
//	who                          list the verdicts of the last plan
//	? MESSAGE                    ask the last plan about a refusal of the API server
//
// An OBJECT is TYPE/NAME in the namespace shop, or TYPE/NAME@NAMESPACE.
func TestCases(t *testing.T) {
	files, err := os.ReadDir("testdata/Cases")
	testaid.Must(t, err)
	for _, file := range files {
		t.Run(strings.TrimSuffix(file.Name(), ".txt"), func(t *testing.T) {
			script, err := os.ReadFile("testdata/Cases/" + file.Name())
			testaid.Must(t, err)
			testaid.Transcript(t, play(t, string(script)))
		})
	}
}

func play(t *testing.T, script string) string {
	var out strings.Builder
	var h *history
	var plan *undo.Plan
	for line := range strings.Lines(script) {
		if line[0] == ' ' {
			continue
		}
		out.WriteString(line)
		var results []string
		switch verb, args, _ := strings.Cut(strings.TrimSpace(line), " "); verb {
		case "":
		case "#":
			h = newHistory(t)
		case "$":
			var err error
			if plan, err = h.plan(args); err != nil {
				results = []string{"error: " + err.Error()}
			} else {
				results = describe(plan)
			}
		case "log":
			results = h.operations()
		case "undelete":
			results = describeUndelete(h.undelete(strings.Fields(args)...))
		case "managers":
			for _, s := range plan.Steps {
				fields := map[string]any{"metadata": map[string]any{"managedFields": s.Managers(s.Now.Fields)}}
				results = append(results, fmt.Sprint(s.Title, " ", writers.Managers(fields)))
			}
		case "who":
			for _, v := range plan.Writers {
				results = append(results, strings.TrimSpace(fmt.Sprintf("%q %s %s", v.Writer, []string{"person", "doubtful", "controller"}[v.Role()], v.Where)))
			}
		case "?":
			for _, gate := range plan.GatesOf(errors.New(args)) {
				results = append(results, fmt.Sprintf("wait for %s, with %d steps to start it", gate.Title, len(gate.Backend)))
			}
			plan.Advice = nil
			plan.AdviseOn(errors.New(args))
			results = append(results, commandsOf("next", plan.Advice)...)
		default:
			h.do(verb, args)
		}
		for _, result := range results {
			out.WriteString("    " + strings.ReplaceAll(result, " -n shop", "") + "\n")
		}
	}
	return out.String()
}

func (h *history) plan(args string) (*undo.Plan, error) {
	store := &query.Store{Reader: h, Prefix: "/", Options: query.Options{Namespace: "shop", AllNamespaces: true, ShowSecrets: true}}
	r := undo.Request{Revision: h.moment}
	for arg := range strings.FieldsSeq(args) {
		switch flag, value, _ := strings.Cut(arg, "="); flag {
		case "n":
			store.Namespace, store.AllNamespaces = value, false
		case "by":
			r.By = append(r.By, value)
		case "op", "until": // counted from the moment
			n, err := strconv.ParseInt(value, 10, 64)
			testaid.Must(h.t, err)
			*map[string]*int64{"op": &r.Operation, "until": &r.Until}[flag] = h.moment + n
		case "refuse":
			r.Unretainable = map[string]string{value: "forbidden"}
		case "exclude":
			r.Exclude = append(r.Exclude, value)
		case "include":
			r.Include = append(r.Include, decide.Reason(value))
		default:
			r.Targets = append(r.Targets, query.KeyTarget(h.object(arg).key))
		}
	}
	return undo.New(h.t.Context(), store, r)
}

func (h *history) undelete(refs ...string) *undelete.Plan {
	r := undelete.Request{Apply: true}
	for _, ref := range refs {
		r.Targets = append(r.Targets, query.KeyTarget(h.object(ref).key))
	}
	plan, err := undelete.New(h.t.Context(), &query.Store{Reader: h, Prefix: "/", Server: true, InUse: true}, r)
	testaid.Must(h.t, err)
	return plan
}

func describeUndelete(p *undelete.Plan) (lines []string) {
	for _, o := range p.Objects {
		lines = append(lines, "create "+o.Title)
	}
	for _, reason := range slices.Sorted(maps.Keys(p.Skipped)) {
		lines = append(lines, fmt.Sprintf("left out (%s) %v", reason, p.Skipped[reason]))
	}
	for _, sync := range p.Suspended {
		lines = append(lines, sync.Title+" "+sync.Text)
	}
	return slices.Concat(lines, p.Lost, p.Warnings)
}

func (h *history) operations() (rows []string) {
	report, err := operations.Read(h.t.Context(), &query.Store{Reader: h, Prefix: "/"}, past.In(past.Prefix("/")), nil)
	testaid.Must(h.t, err)
	for _, op := range report.Operations {
		if d, n := op.Describe(), op.Writes[0].Revision-h.moment; n > 0 {
			rows = append(rows, strings.Join(append([]string{fmt.Sprint(n, " ", d.Headline)}, d.Details...), " | "))
		}
	}
	return rows
}

func describe(p *undo.Plan) (lines []string) {
	for _, s := range p.Steps {
		details := []string{fmt.Sprint(s.Action, " ", s.Title, " ", s.Cause.By)}
		for _, l := range p.Diff(s) {
			details = append(details, l.Label+l.Removed+l.Arrow()+l.Added)
		}
		if s.Action != decide.Retain {
			details = append(details, s.Notes...)
		}
		for _, need := range s.Needs {
			details = append(details, "needs "+need.Name)
		}
		if s.Action == decide.Revert && len(s.After) > 0 {
			details = append(details, "after "+strings.Join(s.After, ", "))
		}
		if s.Action == decide.Recreate && s.Target != nil {
			for _, f := range change.Compare(s.Then.Fields, s.Target) {
				details = append(details, "with "+f.Path+": "+decide.ValueText(f.After))
			}
		}
		if s.First {
			details[0] = "first " + details[0]
		}
		lines = append(lines, strings.Join(details, "; "))
	}
	for _, r := range p.Left {
		lines = append(lines, strings.TrimSpace(fmt.Sprintf("left (%s) %s %s %v %s", r.Reason, r.Title, r.Cause.Event, r.Cause.By, r.Text)))
	}
	for _, problem := range p.Problems {
		lines = append(lines, "problem "+problem.Title+": "+problem.Text)
		if problem.Rewritten {
			lines[len(lines)-1] += "; ask the API server"
		}
	}
	if p.Settled() {
		lines = append(lines, "nothing to undo")
	}
	for _, title := range p.Enforcers {
		lines = append(lines, "taken back by "+title)
	}
	// The command that releases a volume is always the same.
	releases := func(line string) bool { return strings.Contains(line, decide.RetainedLabel) }
	options := slices.DeleteFunc(commandsOf("option", p.Options), releases)
	return slices.Concat(lines, p.Warnings, options, commandsOf("next", p.Advice))
}

func commandsOf(label string, advice []decide.Advice) (lines []string) {
	for _, a := range advice {
		for _, c := range slices.Concat(a.Commands, a.Finally, a.Afterwards) {
			if c.Kubectl != nil {
				lines = append(lines, label+": kubectl "+strings.Join(c.Kubectl, " "))
			} else {
				lines = append(lines, fmt.Sprintf("%s: undo %v n=%s include=%s", label, c.Objects, c.Namespace, c.Include))
			}
			if c.Unbounded {
				lines[len(lines)-1] += " unbounded"
			}
		}
	}
	return lines
}
