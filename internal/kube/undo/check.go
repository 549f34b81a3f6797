package undo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/apply"
	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/undo/decide"
)

// ErrOtherCluster means that the API server is not known to use the store.
var ErrOtherCluster = errors.New("the API server may belong to another cluster")

// Check sends the plan as a dry run, and adds the API server's objections and remarks to it.
// A refusal by a gate that the plan itself opens is no objection: Apply checks that step again.
func (p *Plan) Check(ctx context.Context, c *client.Client) error {
	if err := p.checkCluster(ctx, c); err != nil {
		return err
	}
	r := &pass{Plan: p, client: c, dryRun: true}
	if err := r.run(ctx); err != nil {
		return err
	}
	var cause *decide.Gate // of the first object that cannot be recreated yet; later ones may need that object
	for _, o := range r.outcomes {
		gate := cmp.Or(slices.DeleteFunc(p.gatesOf(o.Title, o.Err), r.deadlocked)...)
		if p.returning[o.Title] != nil {
			gate = cmp.Or(gate, cause)
			cause = gate
		}
		p.record(o, gate)
	}
	p.Steps = slices.Concat(p.Steps, r.completed)
	p.Steps = slices.DeleteFunc(p.Steps, func(s *decide.Step) bool { return slices.Contains(r.needless, s) })
	p.checkRewrites(ctx, c)
	return nil
}

// record adds an outcome of the dry run to the plan. If gate is not nil, it explains a failure.
func (p *Plan) record(o outcome, gate *decide.Gate) {
	switch {
	case o.Result == apply.Failed && gate != nil:
		p.postponed = true
		o.step.Notes = append(o.step.Notes, "is checked when "+gate.Title+" has been taken back")
	case o.Result == apply.Failed:
		if o.step.Action == decide.Retain {
			p.Unretainable[o.step.Name] = o.explain(o.Err.Error())
		}
		p.AdviseOn(o.Err)
		if !slices.ContainsFunc(p.Problems, func(known decide.Problem) bool { return known.Title == o.Title }) {
			p.Problems = append(p.Problems, decide.Problem{Object: &o.step.Object, Text: o.explain(o.Err.Error())})
		}
	case o.kept != "":
		p.AdviseOn(o.Err)
		p.Left = append(p.Left, decide.Remark{Object: &o.step.Object, Reason: decide.Refused, Text: "keeps " + o.kept + ": " + o.explain(o.Err.Error()), Cause: o.step.Cause})
	case o.Result == apply.Noted:
		o.step.Notes = append(o.step.Notes, o.Text)
	}
}

// gatesOf returns the gates that may have refused a request for an object, other than the object itself.
func (p *Plan) gatesOf(title string, err error) []*decide.Gate {
	if slices.Contains([]int{0, http.StatusNotFound, http.StatusConflict}, client.Code(err)) {
		return nil
	}
	return slices.DeleteFunc(p.GatesOf(err), func(g *decide.Gate) bool { return g.Title == title })
}

// deadlocked reports whether a webhook refuses all steps that could start its own server.
func (r *pass) deadlocked(gate *decide.Gate) bool {
	for _, s := range gate.Backend {
		if !slices.ContainsFunc(r.outcomes, func(o outcome) bool { return o.step == s && slices.Contains(r.gatesOf(o.Title, o.Err), gate) }) {
			return false
		}
	}
	return len(gate.Backend) > 0
}

func (p *Plan) checkCluster(ctx context.Context, c *client.Client) error {
	failure := fmt.Errorf("%w: no namespace can be read from the store", ErrOtherCluster)
	for _, stored := range p.namespaces {
		served, err := c.Do(ctx, http.MethodGet, "/api/v1/namespaces/"+url.PathEscape(stored.Name), nil)
		switch code := client.Code(err); {
		case code == http.StatusForbidden:
			failure = fmt.Errorf("undo needs permission to get the namespace: %w", err)
			continue
		case err != nil && code != http.StatusNotFound:
			return err
		case model.UID(served) != model.UID(stored.Fields):
			return fmt.Errorf("%w: its namespace %s is not the one in the store", ErrOtherCluster, stored.Name)
		}
		return nil
	}
	return failure
}

// checkRewrites asks the API server, which can decrypt them, whether anybody has changed the unreadable objects.
func (p *Plan) checkRewrites(ctx context.Context, c *client.Client) {
	api := apply.NewAPI(c, decide.FieldManager, true)
	p.Problems = slices.DeleteFunc(p.Problems, func(problem decide.Problem) bool {
		if !problem.Rewritten {
			return false
		}
		current, err := api.Read(ctx, map[string]any{
			"apiVersion": strings.TrimPrefix(problem.Resource.Group+"/v1", "/"), "kind": problem.Resource.Kind,
			"metadata": map[string]any{"namespace": problem.Namespace, "name": problem.Name},
		})
		if err != nil || !decide.Untouched(current, p.Time) {
			return false
		}
		p.Left = append(p.Left, decide.Remark{Object: problem.Object, Reason: decide.Encrypted, Text: decide.Rewritten})
		return true
	})
}
