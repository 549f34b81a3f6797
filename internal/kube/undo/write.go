package undo

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/apply"
	"github.com/keelson-io/keelson/internal/kube/change"
	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/internal/kube/helm"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/kube/undo/decide"
)

var (
	errChanged = errors.New("someone has changed it since the plan was made")
	errDeleted = &client.StatusError{Code: http.StatusNotFound, Message: "someone has deleted it since the plan was made"}
	errRefused = errors.New("the API server changes the values back")
)

func (r *pass) retain(ctx context.Context, o *outcome) error {
	api := apply.NewAPI(r.client, writers.VolumeGuard, r.dryRun)
	api.Await = r.api.Await
	stored, err := api.Write(ctx, http.MethodPatch, apply.VolumePath(o.step.Name), o.step.RetentionPatch())
	if err == nil && !model.Retained(stored) {
		err = errors.New("the API server changes its reclaim policy back")
	}
	o.Text, r.retained[o.step] = "retained", err == nil && !r.dryRun
	return err
}

// newGoal returns a goal for the object of a step, in the API version of one of its versions.
func (r *pass) newGoal(ctx context.Context, s *decide.Step, version map[string]any) (*apply.Goal, error) {
	if manifest := decide.Manifest(version); manifest != nil { // a request has none
		version = manifest
	}
	path, err := r.api.Path(ctx, version)
	return &apply.Goal{Title: s.Title, Path: path, Type: s.Resource, Evidence: r.evidence, Reactors: s.Reactors}, err
}

func (r *pass) delete(ctx context.Context, o *outcome) error {
	s := o.step
	goal, err := r.newGoal(ctx, s, s.Now.Fields)
	if err != nil {
		return err
	}
	remove := func(ctx context.Context, current map[string]any) error {
		if why := s.Loss(current); why != "" {
			return errors.New(why)
		}
		err := r.api.Delete(ctx, goal.Path, current, s.Orphans)
		if client.Code(err) == http.StatusNotFound {
			return nil
		}
		return err
	}
	err = r.api.Modify(ctx, goal.Path, func(current map[string]any) error {
		switch {
		case current == nil: // it may have gone with its owner
			return nil
		case s.Record() != helm.Release{} && model.UID(current) == model.UID(s.Now.Fields): // Flux may have superseded it
		case !s.Unchanged(current):
			return changedSince(s.Now.Fields, current)
		}
		return remove(ctx, current)
	})
	o.Text = "deleted"
	if err == nil {
		goal.Remove(s.Now.Fields, remove)
		r.pursue(o.step, goal)
	}
	return err
}

// changedSince says why a new object is not deleted.
func changedSince(planned, current map[string]any) error {
	by := "an unknown writer"
	if names := change.Between(planned, current).By; len(names) > 0 {
		by = writers.Text(names)
	}
	if model.UID(current) != model.UID(planned) {
		return &apply.Difference{Text: "created again by " + by, Stays: true}
	}
	return &apply.Difference{Text: "changed by " + by + ": " + decide.ChangedPaths(planned, current), Stays: true}
}

// confirm returns the goal of a revert. The first call fixes it, which is usually before the user sees the plan.
func (r *pass) confirm(ctx context.Context, s *decide.Step) (*apply.Goal, error) {
	if r.confirmed[s] != nil {
		return r.confirmed[s], nil
	}
	version := s.Now.Fields
	if s.Converts {
		version = s.Then.Fields
	}
	goal, err := r.newGoal(ctx, s, version)
	if err != nil {
		return nil, err
	}
	goal.Optional, goal.Autoscaled, goal.Managers = s.Then.Created > r.Revision, s.Autoscaled(), s.Managers
	err = r.api.Modify(ctx, goal.Path, func(current map[string]any) error {
		switch {
		case current == nil:
			return errDeleted
		case decide.VersionOf(current) == decide.VersionOf(s.Now.Fields): // it has the API server's defaults and version
			s.Target = s.Reverted(current)
		case !s.Converts:
			current = s.Now.Fields
		default: // the plan's fields are those of another API version
			return errChanged
		}
		goal.Revert(current, s.Target)
		r.confirmed[s] = goal
		return nil
	})
	return goal, err
}

func (r *pass) revert(ctx context.Context, o *outcome) error {
	goal, err := r.confirm(ctx, o.step)
	if err != nil {
		return err
	}
	if err := r.prepareNext(ctx, o.step); err != nil {
		return err
	}
	var written map[string]any
	err = r.api.Modify(ctx, goal.Path, func(current map[string]any) (err error) {
		if current == nil {
			return errDeleted
		}
		written, err = r.write(ctx, o, goal, current)
		return err
	})
	if err != nil || r.dryRun {
		return err
	}
	for _, guard := range o.step.Guards {
		if err := r.guard(ctx, guard); err != nil {
			return fmt.Errorf("%s: %w", guard.Title, err)
		}
	}
	r.unfinished = append(r.unfinished, reverted{o.step, goal, written})
	if o.step.Next != nil {
		return nil
	}
	return r.finish(ctx)
}

// reverted is an object whose fields still belong to undo.
type reverted struct {
	step   *decide.Step
	goal   *apply.Goal
	stored map[string]any
}

// finish completes the last revert. One with a Next step waits for that step: its second write then makes the controller look
// again, and drop what it has decided between the two.
func (r *pass) finish(ctx context.Context) error {
	writes := r.unfinished
	r.unfinished = nil
	for _, w := range writes {
		if err := w.goal.Finish(ctx, r.api, w.stored); err != nil {
			return err
		}
		r.pursue(w.step, w.goal)
	}
	return nil
}

// prepareNext shortens the time between a step and the one that must follow it, in which a controller works on a new key.
func (r *pass) prepareNext(ctx context.Context, s *decide.Step) error {
	if s.Next == nil {
		return nil
	}
	next, err := r.confirm(ctx, s.Next)
	if err != nil {
		return fmt.Errorf("%s: %w", s.Next.Title, err)
	}
	return next.Prepare(ctx, r.api)
}

func (r *pass) guard(ctx context.Context, guard decide.Guard) error {
	path, err := r.api.Path(ctx, guard.Now)
	if err != nil {
		return err
	}
	goal := &apply.Goal{Title: guard.Title, Path: path, Type: guard.Resource, Evidence: r.evidence}
	goal.Guard(guard.Now, guard.Then)
	r.goals = append(r.goals, goal)
	return goal.Protect(ctx, r.api)
}

// write reverts as much of an object as the API server accepts, and returns the stored result.
func (r *pass) write(ctx context.Context, o *outcome, goal *apply.Goal, current map[string]any) (map[string]any, error) {
	s := o.step
	*o = outcome{Outcome: apply.Outcome{Title: s.Title, Text: "reverted"}, step: s}
	target, err := goal.Next(current)
	if err != nil {
		return nil, err
	}
	if err := goal.Prepare(ctx, r.api); err != nil {
		return nil, err
	}
	if same := nested.Same(target, current); same && !r.dryRun {
		return current, nil
	} else if same && s.Converts {
		r.needless = append(r.needless, s)
	}
	written, err := r.api.Put(ctx, goal.Path, target)
	if part := r.acceptedPart(ctx, s, goal.Path, current, target, err); part != nil {
		o.keep(decide.ChangedPaths(part, target), err)
		s.Target, target = part, part
		written, err = r.api.Put(ctx, goal.Path, part)
	}
	if err != nil {
		return nil, err
	}
	if r.dryRun && s.Moved() && len(r.client.Dropped) > 0 {
		return nil, fmt.Errorf("it was stored as %s, and its current version lacks %s", s.Then.Fields["apiVersion"], strings.Join(r.client.Dropped, ", "))
	}
	if paths := goal.Refused(target, written); paths != "" {
		o.keep(paths, errRefused)
	} else if paths := s.Deviation(target, written); paths != "" {
		o.note(", but the API server changes " + paths)
	}
	for _, warning := range r.client.Warnings {
		o.note("; the API server says: " + warning)
	}
	return written, nil
}

func (o *outcome) note(more string) {
	o.Result = apply.Noted
	o.Text += more
}

// keep records fields that cannot go back.
func (o *outcome) keep(paths string, why error) {
	o.kept, o.Err = paths, why
	o.note(", except for " + paths + ": " + why.Error())
}

// acceptedPart returns the target of a refused step without the fields that cannot go back, or nil if nothing can.
func (r *pass) acceptedPart(ctx context.Context, s *decide.Step, path string, current, target map[string]any, err error) map[string]any {
	switch {
	case !slices.Contains([]int{http.StatusBadRequest, http.StatusForbidden, http.StatusUnprocessableEntity}, client.Code(err)):
		return nil
	case r.waiter == nil && len(r.gatesOf(s.Title, err)) > 0: // it is checked later
		return nil
	case s.Is("CustomResourceDefinition"): // its annotations describe its schema
		return nil
	}
	var conflict bool
	accepted := func(candidate map[string]any) bool {
		_, err := r.trial.Put(ctx, path, candidate)
		conflict = conflict || client.Code(err) == http.StatusConflict
		return err == nil
	}
	part := current
	if accepted(current) {
		part = decide.Keep(target, current, decide.Narrow(current, target, accepted))
	}
	if changed := decide.ChangedPaths(current, part); !conflict && (changed == "" || changed == query.LastAppliedPath) {
		return nil
	}
	return part // after a conflict, its write has one too, and everything is repeated
}
