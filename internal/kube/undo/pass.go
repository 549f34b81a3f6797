package undo

import (
	"context"
	"errors"
	"slices"

	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/kube/apply"
	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/internal/kube/helm"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/kube/undo/decide"
)

// pass sends the steps of a plan to the API server once.
type pass struct {
	*Plan
	client    *client.Client
	dryRun    bool
	onlyFirst bool
	done      map[*decide.Step]bool // by an earlier pass
	waiter    *waiter               // nil before any gate has been opened
	report    func(outcome)         // may be nil

	api, trial *apply.API // trial is always a dry run

	missing    map[string]bool // the titles of the objects that it could not recreate
	outcomes   []outcome
	unfinished []reverted
	completed  []*decide.Step // an earlier run had recreated their objects only in part
	needless   []*decide.Step // their objects were only stored in another API version
}

// outcome says what has happened to a step.
type outcome struct {
	apply.Outcome
	step *decide.Step
	kept string // the fields that cannot go back; Err says why
}

// explain masks the values that a message of the API server may quote.
func (o outcome) explain(text string) string {
	if o.step.Is("Secret") {
		for _, version := range []map[string]any{o.step.Then.Fields, o.step.Now.Fields, o.step.Target} {
			text = query.MaskQuoted(text, nested.Map(version, "data"))
		}
	}
	return printable.Line(text)
}

func (r *pass) add(o outcome) {
	r.outcomes = append(r.outcomes, o)
	if r.report != nil {
		r.report(o)
	}
}

// pursue adds the goal of a step that was taken. Helm's records are not held to theirs: Flux continues with them at once.
func (r *pass) pursue(s *decide.Step, goal *apply.Goal) {
	if !r.dryRun && s.Record() == (helm.Release{}) {
		r.goals = append(r.goals, goal)
	}
}

func (r *pass) run(ctx context.Context) error {
	r.api, r.trial = apply.NewAPI(r.client, decide.FieldManager, r.dryRun), apply.NewAPI(r.client, decide.FieldManager, true)
	r.api.Spares = r.exclusions.spares
	if r.waiter != nil {
		r.api.Await = func(err error) bool { return r.waiter.await(ctx, err, !r.onlyFirst) }
	}
	if err := r.each(ctx, func(phase decide.Phase) bool { return phase < decide.Recreating }); err != nil {
		return err
	}
	if err := r.recreate(ctx); err != nil {
		return err
	}
	return r.each(ctx, func(phase decide.Phase) bool { return phase > decide.Recreating })
}

// each takes the steps of some phases. It stops at a failure that the remaining ones would share.
func (r *pass) each(ctx context.Context, due func(decide.Phase) bool) error {
	for _, s := range r.Steps {
		if !due(s.Phase()) || r.done[s] || r.onlyFirst && !s.First {
			continue
		}
		o := outcome{Outcome: apply.Outcome{Title: s.Title}, step: s}
		err := r.take(ctx, &o)
		if err != nil {
			o.Outcome = apply.Failure(s.Title, err)
		}
		o.Text = o.explain(o.Text)
		r.add(o)
		if err != nil && apply.Fatal(ctx, err) {
			return err
		}
	}
	return nil
}

func (r *pass) take(ctx context.Context, o *outcome) error {
	lost := slices.IndexFunc(o.step.After, func(title string) bool { return r.missing[title] })
	switch err := r.checkRetained(o.step); {
	case err != nil:
		return err
	case lost >= 0 && !r.dryRun:
		return apply.Endangers(o.step.After[lost])
	case o.step.Action == decide.Retain:
		return r.retain(ctx, o)
	case o.step.Action == decide.Delete:
		return r.delete(ctx, o)
	}
	return r.revert(ctx, o)
}

// checkRetained fails if a step would endanger a volume.
func (r *pass) checkRetained(s *decide.Step) error {
	for _, need := range s.Needs {
		if !r.dryRun && !r.retained[need] {
			return errors.New("it was left, because " + need.Title + " is not retained")
		}
	}
	return nil
}

var errCreated = errors.New("someone has created it since the plan was made")

// recreate also repeats the objects of an earlier pass, which get their owners only now.
func (r *pass) recreate(ctx context.Context) error {
	if r.deleted == nil {
		return nil
	}
	r.missing = make(map[string]bool)
	plan := r.deleted.Subset(func(title string) bool {
		s := r.returning[title]
		if s == nil {
			return true
		}
		if err := r.checkRetained(s); err != nil {
			r.add(outcome{Outcome: apply.Failure(title, err), step: s})
			return false
		}
		return !r.onlyFirst || s.First
	})
	report := func(o apply.Outcome) {
		s := r.returning[o.Title]
		if o.Result == apply.Failed {
			r.missing[o.Title] = true
		}
		switch {
		case s == nil: // it is unreadable, and already a problem
		case o.Result != apply.Failed && s.Action == decide.Complete && !slices.Contains(r.Steps, s):
		case o.Result != apply.Exists:
			r.add(outcome{Outcome: o, step: s})
		case s.Action != decide.Recreate, r.done[s]:
		case s.Is("PersistentVolumeClaim", "Node"): // its fields do not show whether it is as good
			r.add(outcome{Outcome: apply.Failure(o.Title, errCreated), step: s})
		default: // its goal decides
			o.Result, o.Text = apply.Noted, "has already been created again"
			r.add(outcome{Outcome: o, step: s})
		}
	}
	for _, o := range plan.Objects {
		s := r.returning[o.Title]
		o.Enforced = s != nil && s.Action == decide.Recreate && !r.done[s]
	}
	options := apply.Options{Report: report, DryRun: r.dryRun, NoLinks: r.onlyFirst, Managers: true, Await: r.api.Await, Spares: r.api.Spares}
	result, err := plan.Apply(ctx, r.client, options)
	for _, goal := range result.Goals {
		if s := r.returning[goal.Title]; s != nil {
			goal.Evidence = r.evidence
			r.pursue(s, goal)
		}
	}
	for _, o := range plan.Objects {
		s := r.returning[o.Title]
		if o.Written && s != nil && s.Action == decide.Complete {
			r.completed = append(r.completed, s)
		}
		for _, text := range o.Warnings {
			report(apply.Outcome{Title: o.Title, Result: apply.Noted, Text: outcome{step: s}.explain("the API server says: " + text)})
		}
	}
	return err
}
