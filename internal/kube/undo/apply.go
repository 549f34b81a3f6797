package undo

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/internal/kube/restore"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/printable"
)

// ErrOtherCluster means that the API server is not known to use the store.
var ErrOtherCluster = errors.New("the API server may belong to another cluster")

var errChanged = errors.New("someone has changed it since the plan was made")

// maxAttempts limits how often a write is repeated because a controller was faster.
const maxAttempts = 20

func (p *Plan) step(title string) *Step {
	if i := slices.IndexFunc(p.Steps, func(s *Step) bool { return s.Title == title }); i >= 0 {
		return p.Steps[i]
	}
	return nil
}

// Check sends the plan as a dry run, and adds the API server's objections and remarks to it.
func (p *Plan) Check(ctx context.Context, c *client.Client) error {
	if err := p.checkCluster(ctx, c); err != nil {
		return err
	}
	r := p.newRun(c, true, func(title, outcome string) {
		why, failed := strings.CutPrefix(outcome, "failed: ")
		known := func(problem string) bool { return strings.HasPrefix(problem, title+": ") }
		routine := slices.Contains([]string{reverted, deleted, "would be created", "exists"}, outcome) || strings.HasPrefix(outcome, "would be created (")
		if s := p.step(title); failed && !slices.ContainsFunc(p.Problems, known) {
			p.Problems = append(p.Problems, title+": "+why)
		} else if s != nil && !failed && !routine {
			s.Notes = append(s.Notes, outcome)
		}
	})
	err := r.all(ctx)
	for _, title := range r.completed {
		p.Steps = append(p.Steps, &Step{Action: Complete, Title: title})
	}
	return err
}

func (p *Plan) checkCluster(ctx context.Context, c *client.Client) error {
	for _, e := range p.namespaces {
		served, err := c.Do(ctx, http.MethodGet, "/api/v1/namespaces/"+url.PathEscape(e.Name), nil)
		switch code := client.Code(err); {
		case code == http.StatusForbidden:
			continue
		case err != nil && code != http.StatusNotFound:
			return err
		case uidOf(served) != uidOf(e.Object.Fields):
			return fmt.Errorf("%w: its namespace %s is not the one in the store", ErrOtherCluster, e.Name)
		}
		return nil
	}
	return fmt.Errorf("%w: no namespace can be read both from it and from the store", ErrOtherCluster)
}

// Apply takes the steps, and counts the objects that are not taken back. Its reports are safe to print. The error says why it stopped early.
func (p *Plan) Apply(ctx context.Context, c *client.Client, report func(title, outcome string)) (failed int, err error) {
	r := p.newRun(c, false, report)
	r.failed = p.refused
	err = r.all(ctx)
	return r.failed, err
}

// run is one pass over the steps.
type run struct {
	*Plan
	client *client.Client
	api    *restore.API
	dryRun bool
	report func(title, outcome string)

	failed    int
	completed []string // the objects that an earlier run had recreated only in part
}

func (p *Plan) newRun(c *client.Client, dryRun bool, report func(title, outcome string)) *run {
	return &run{Plan: p, client: c, api: restore.NewAPI(c, fieldManager, dryRun), dryRun: dryRun, report: report}
}

func (r *run) all(ctx context.Context) error {
	if err := r.each(ctx, unblocking, preparing); err != nil {
		return err
	}
	if err := r.recreate(ctx); err != nil {
		return err
	}
	return r.each(ctx, reverting, deleting, destroying)
}

func (r *run) recreate(ctx context.Context) error {
	if r.deleted == nil {
		return nil
	}
	plan, planned := r.deleted.Clone(), make(map[string]bool)
	for _, s := range r.Steps {
		planned[s.Title] = planned[s.Title] || s.difference == nil
	}
	result, err := plan.Apply(ctx, r.client, r.dryRun, func(title, outcome string) {
		switch {
		case planned[title] && strings.HasPrefix(outcome, "exists") && r.step(title).Action == Recreate:
			r.failed++
			r.report(title, "failed: someone has created it since the plan was made")
		case planned[title], strings.HasPrefix(outcome, "failed: "):
			r.report(title, outcome)
		}
	})
	r.failed += result.Failed
	for _, o := range plan.Objects {
		if o.Written && !planned[o.Title] {
			r.completed = append(r.completed, o.Title)
		}
	}
	return err
}

// each takes the steps of some phases. It stops at a failure that the remaining ones would share.
func (r *run) each(ctx context.Context, phases ...int) error {
	for _, s := range r.Steps {
		if !slices.Contains(phases, s.phase()) {
			continue
		}
		outcome, err := r.take(ctx, s)
		if err == nil {
			r.report(s.Title, printable.Line(outcome))
			continue
		}
		r.failed++
		outcome = err.Error()
		if s.Resource.Kind == "Secret" {
			outcome = objects.MaskQuoted(objects.MaskQuoted(outcome, nested.Map(s.then, "data")), nested.Map(s.now, "data"))
		}
		if !errors.Is(err, restore.ErrUnknown) {
			outcome = "failed: " + outcome
		}
		r.report(s.Title, printable.Line(outcome))
		if restore.Fatal(ctx, err) {
			return err
		}
	}
	return nil
}

// The usual outcomes.
const (
	reverted = "reverted"
	deleted  = "deleted"
)

func (r *run) take(ctx context.Context, s *Step) (outcome string, err error) {
	if s.Action == Delete {
		err := r.ifUnchanged(ctx, s.now, func(path string, current map[string]any) error {
			if why := loss(s.Resource, current); why != "" && !r.request.includes(Data) {
				return errors.New(why)
			}
			return r.api.Delete(ctx, path, current)
		})
		if client.Code(err) == http.StatusNotFound { // it may have gone with its owner
			err = nil
		}
		return deleted, err
	}
	var target, written map[string]any
	err = r.ifUnchanged(ctx, s.now, func(path string, current map[string]any) (err error) {
		target = r.request.revert(s.difference, current).target
		if !r.dryRun && same(target, current) {
			written = current
			return nil
		}
		entries := slices.DeleteFunc(entriesOf(target), func(entry any) bool { return nested.String(entry, "manager") == fieldManager })
		// Without the marker, a write that only removes fields would have no manager.
		nested.Map(target, "metadata")["managedFields"] = append(entries, restore.Marker(fieldManager, target["apiVersion"]))
		written, err = r.api.Write(ctx, http.MethodPut, path, target) // its UID and resource version are preconditions
		return err
	})
	if err != nil {
		return "", err
	}
	if written, err = asStored(written); err != nil {
		return "", err
	}
	outcome = reverted
	if paths := changedPaths(target, written); paths != "" && !same(intent(target), intent(written)) {
		outcome += ", but the API server changes " + paths
	}
	if r.dryRun {
		return outcome, nil
	}
	return outcome, r.ifUnchanged(ctx, written, func(path string, current map[string]any) error {
		nested.Map(current, "metadata")["managedFields"] = r.request.earlierManagers(s.then, current)
		_, err := r.api.Write(ctx, http.MethodPut, path, current)
		return err
	})
}

// ifUnchanged calls write with the current version of an object, provided that only controllers have changed it.
func (r *run) ifUnchanged(ctx context.Context, expected map[string]any, write func(path string, current map[string]any) error) error {
	for attempt := 1; ; attempt++ {
		current, path, err := r.api.Read(ctx, manifestOf(expected))
		if err != nil {
			return err
		}
		if current == nil {
			return &client.StatusError{Code: http.StatusNotFound, Message: "someone has deleted it since the plan was made"}
		}
		if current, err = asStored(current); err != nil {
			return err
		}
		if !r.request.unchanged(expected, current) {
			return errChanged
		}
		if err := write(path, current); client.Code(err) != http.StatusConflict || attempt == maxAttempts {
			return err
		}
	}
}

// unchanged reports whether an object differs from the expected one only in fields that undo leaves alone.
func (q *Request) unchanged(expected, current map[string]any) bool {
	if uidOf(current) != uidOf(expected) {
		return false
	}
	if versionOf(current) == versionOf(expected) { // even if the API server has added defaults
		return true
	}
	before, after := intent(expected), intent(current)
	return same(before, after) || !q.includes(Controlled) && same(spare(before, after, q.holders(expected), q.holders(current)), after)
}

func versionOf(fields map[string]any) string {
	return nested.String(fields, "metadata", "resourceVersion")
}

// asStored gives a served object the Go types of a stored one.
func asStored(served map[string]any) (map[string]any, error) {
	text, err := client.Marshal(served)
	if err != nil {
		return nil, err
	}
	revision, err := strconv.ParseInt(versionOf(served), 10, 64)
	if err != nil {
		return nil, fmt.Errorf("the API server sent an invalid resource version: %w", err)
	}
	o, err := object.Decode(text, revision)
	return o.Fields, err
}
