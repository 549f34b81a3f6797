package undo

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/apply"
	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/kube/undo/decide"
)

var errChanged = errors.New("someone has changed it since the plan was made")

// maxAttempts limits how often a write is repeated because a controller was faster.
const maxAttempts = 20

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

func (r *pass) delete(ctx context.Context, o *outcome) error {
	o.Text = "deleted"
	err := r.ifUnchanged(ctx, o.step, o.step.Now.Fields, func(path string, current map[string]any) error {
		if why := o.step.Loss(current); why != "" {
			return errors.New(why)
		}
		if err := r.api.Delete(ctx, path, current, o.step.Orphans); err != nil {
			return err
		}
		r.trace(apply.Trace{Title: o.Title, Path: path, Fields: current, Deleted: true})
		return nil
	})
	if client.Code(err) == http.StatusNotFound { // it may have gone with its owner
		return nil
	}
	return err
}

func (r *pass) revert(ctx context.Context, o *outcome) error {
	var written map[string]any
	err := r.ifUnchanged(ctx, o.step, o.step.Now.Fields, func(path string, current map[string]any) (err error) {
		if o.step.Converts {
			if current, path, err = r.convert(ctx, o.step, current); err != nil {
				return err
			}
		}
		written, err = r.write(ctx, o, path, current)
		return err
	})
	if err != nil || r.dryRun {
		return err
	}
	return r.ifUnchanged(ctx, o.step, written, func(path string, current map[string]any) error {
		entries := o.step.Managers(current)
		if len(entries) == 0 {
			entries = []any{map[string]any{}} // an empty list would leave them unchanged
		}
		model.SetEntries(current, entries)
		stored, err := r.api.Write(ctx, http.MethodPut, path, current)
		if err == nil {
			isNew := o.step.Then.Created > r.Revision
			r.trace(apply.Trace{Title: o.Title, Path: path, Fields: stored, New: isNew, Lost: r.lost(o.step, written)})
		}
		return err
	})
}

// lost returns the Trace.Lost of a reverted object.
func (r *pass) lost(s *decide.Step, written map[string]any) func(map[string]any) string {
	before := r.served[s]
	return func(current map[string]any) string {
		current, err := asStored(current)
		if err != nil {
			return err.Error()
		}
		return s.Relapse(before, written, current)
	}
}

// convert returns the current object in the API version of the earlier one.
func (r *pass) convert(ctx context.Context, s *decide.Step, current map[string]any) (map[string]any, string, error) {
	converted, path, err := r.read(ctx, s.Then.Fields)
	if err != nil {
		return nil, "", err
	}
	if decide.VersionOf(converted) != decide.VersionOf(current) {
		return nil, "", &client.StatusError{Code: http.StatusConflict, Message: "it keeps changing"}
	}
	return converted, path, nil
}

// write reverts as much of an object as the API server accepts, and returns the stored result.
func (r *pass) write(ctx context.Context, o *outcome, path string, current map[string]any) (map[string]any, error) {
	s := o.step
	*o = outcome{Outcome: apply.Outcome{Title: s.Title, Text: "reverted"}, step: s}
	r.served[s], s.Target = current, s.Reverted(current)
	if same := decide.Same(s.Target, current); same && !r.dryRun {
		return current, nil
	} else if same && s.Converts {
		r.needless = append(r.needless, s)
	}
	written, err := put(ctx, r.api, path, s.Target)
	if part := r.acceptedPart(ctx, s, path, current, err); part != nil {
		o.kept, o.Err = decide.ChangedPaths(part, s.Target), err
		o.note(", except for " + o.kept + ": " + err.Error())
		s.Target = part
		written, err = put(ctx, r.api, path, part)
	}
	if err != nil {
		return nil, err
	}
	if r.dryRun && s.Moved() && len(r.client.Dropped) > 0 {
		return nil, fmt.Errorf("it was stored as %s, and its current version lacks %s", s.Then.Fields["apiVersion"], strings.Join(r.client.Dropped, ", "))
	}
	if written, err = asStored(written); err != nil {
		return nil, err
	}
	if paths := s.Deviation(s.Target, written); paths != "" {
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

// acceptedPart returns the target of a refused step without the fields that cannot go back, or nil if nothing can.
func (r *pass) acceptedPart(ctx context.Context, s *decide.Step, path string, current map[string]any, refusal error) map[string]any {
	switch {
	case !slices.Contains([]int{http.StatusBadRequest, http.StatusForbidden, http.StatusUnprocessableEntity}, client.Code(refusal)):
		return nil
	case r.waiter == nil && len(r.gatesOf(s.Title, refusal)) > 0: // it is checked later
		return nil
	case s.Is("CustomResourceDefinition"): // its annotations describe its schema
		return nil
	}
	var conflict bool
	accepted := func(candidate map[string]any) bool {
		_, err := put(ctx, r.trial, path, candidate)
		conflict = conflict || client.Code(err) == http.StatusConflict
		return err == nil
	}
	part := current
	if accepted(current) {
		part = decide.Keep(s.Target, current, decide.Narrow(current, s.Target, accepted))
	}
	if changed := decide.ChangedPaths(current, part); !conflict && (changed == "" || changed == query.LastAppliedPath) {
		return nil
	}
	return part // after a conflict, its write has one too, and everything is repeated
}

// put writes an object, whose UID and resource version are preconditions.
func put(ctx context.Context, api *apply.API, path string, target map[string]any) (map[string]any, error) {
	target = nested.Clone(target)
	entries := slices.DeleteFunc(model.Entries(target), func(entry any) bool { return model.Manager(entry) == decide.FieldManager })
	// Without the marker, a write that only removes fields would have no manager.
	model.SetEntries(target, append(entries, apply.Marker(decide.FieldManager, target["apiVersion"])))
	return api.Write(ctx, http.MethodPut, path, target)
}

// ifUnchanged calls write with the current version of an object, provided that only controllers have changed it.
func (r *pass) ifUnchanged(ctx context.Context, s *decide.Step, expected map[string]any, write func(path string, current map[string]any) error) error {
	for attempt := 1; ; attempt++ {
		current, path, err := r.read(ctx, expected)
		if err != nil {
			return err
		}
		if !s.Unchanged(expected, current) {
			return errChanged
		}
		if err := write(path, current); client.Code(err) != http.StatusConflict || attempt == maxAttempts {
			return err
		}
	}
}

// read returns the current object in the API version of a stored one, and its path.
func (r *pass) read(ctx context.Context, stored map[string]any) (map[string]any, string, error) {
	if manifest := decide.Manifest(stored); manifest != nil { // a request has none
		stored = manifest
	}
	current, path, err := r.api.Read(ctx, stored)
	if err != nil {
		return nil, "", err
	}
	if current == nil {
		return nil, "", &client.StatusError{Code: http.StatusNotFound, Message: "someone has deleted it since the plan was made"}
	}
	current, err = asStored(current)
	return current, path, err
}

// asStored gives a served object the Go types of a stored one.
func asStored(served map[string]any) (map[string]any, error) {
	text, err := client.Marshal(served)
	if err != nil {
		return nil, err
	}
	revision, err := strconv.ParseInt(decide.VersionOf(served), 10, 64)
	if err != nil {
		return nil, fmt.Errorf("the API server sent an invalid resource version: %w", err)
	}
	o, err := object.Decode(text, revision)
	return o.Fields, err
}
