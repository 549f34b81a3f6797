package undo

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/kube/apply"
	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/kube/undo/decide"
)

// ErrStopped means that the gates were taken back, and the check of the other steps then failed.
var ErrStopped = errors.New("the remaining steps were not taken, because the API server refuses some of them")

// Apply takes the steps of a checked plan, and counts the objects that are not taken back in full. With partial, a failed
// check does not stop it. The texts of its reports are safe to print. The error says why it stopped early.
//
//	steps that open gates ─▶ check the postponed steps, and wait for the gates ─▶ all other steps ─▶ apply.Converge
func (p *Plan) Apply(ctx context.Context, c *client.Client, partial bool, report func(apply.Outcome)) (int, error) {
	failed, done, w := make(map[string]bool), make(map[*decide.Step]bool), &waiter{plan: p, since: make(map[*decide.Gate]time.Time)}
	for _, problem := range p.Problems {
		if !slices.ContainsFunc(p.Steps, func(s *decide.Step) bool { return s.Title == problem.Title }) {
			failed[problem.Title] = true
		}
	}
	count := func(o outcome) {
		if o.Err != nil {
			failed[o.Title] = true
			p.AdviseOn(o.Err)
		}
		report(o.Outcome)
	}
	first := &pass{Plan: p, client: c, onlyFirst: true, waiter: w, report: func(o outcome) {
		// A step that fails is tried again with the others, since it may need one of them.
		done[o.step] = o.Result != apply.Failed
		if done[o.step] || apply.Fatal(ctx, o.Err) {
			count(o)
		}
	}}
	if err := first.run(ctx); err != nil {
		return len(failed), err
	}
	if p.postponed && !partial {
		check := &pass{Plan: p, client: c, dryRun: true, done: done, waiter: w}
		err := check.run(ctx)
		for _, o := range check.outcomes {
			if o.Result == apply.Failed {
				count(o)
				err = cmp.Or(err, ErrStopped)
			}
		}
		if err != nil {
			return len(failed), err
		}
	}
	rest := &pass{Plan: p, client: c, done: done, waiter: w, report: count}
	if err := rest.run(ctx); err != nil {
		return len(failed), err
	}
	err := apply.Converge(ctx, rest.api, p.goals, func(o apply.Outcome) {
		o.Text = p.explain(o.Title, o.Text)
		count(outcome{Outcome: o})
	})
	return len(failed), err
}

// explain is outcome.explain for the object with a title.
func (p *Plan) explain(title, text string) string {
	for _, s := range p.Steps {
		if s.Title == title {
			text = outcome{step: s}.explain(text)
		}
		for _, guard := range s.Guards {
			if guard.Title == title {
				text = query.MaskQuoted(query.MaskQuoted(text, nested.Map(guard.Now, "data")), nested.Map(guard.Then, "data"))
			}
		}
	}
	return printable.Line(text)
}

// How long a gate may keep refusing after its steps.
const (
	settingPatience = 30 * time.Second
	backendPatience = 5 * time.Minute // its image may have to be pulled
)

// waiter waits for the gates of one run.
type waiter struct {
	plan  *Plan
	since map[*decide.Gate]time.Time // its first refusal
}

// await pauses after a refusal by a gate, and reports whether to try again.
func (w *waiter) await(ctx context.Context, refusal error, backends bool) bool {
	gate := cmp.Or(slices.DeleteFunc(w.plan.gatesOf("", refusal), func(g *decide.Gate) bool {
		w.since[g] = cmp.Or(w.since[g], time.Now())
		if len(g.Backend) > 0 {
			return !backends || time.Since(w.since[g]) > backendPatience
		}
		return time.Since(w.since[g]) > settingPatience
	})...)
	if gate == nil {
		return false
	}
	defer waiting.Since(ctx, w.since[gate], gate.Title).End()
	select {
	case <-time.After(250 * time.Millisecond):
		return true
	case <-ctx.Done():
		return false
	}
}
