package undelete

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/apply"
	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/manifest"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// awaited has the API versions of the kinds that others must wait for, even if they are unreadable.
var awaited = map[string]string{"Secret": "v1", "PersistentVolumeClaim": "v1", "NetworkPolicy": "networking.k8s.io/v1"}

// planApply makes the objects for Plan.Apply.
func (p *planner) planApply(ctx context.Context) {
	if e, _ := p.read(ctx, p.Prefix+"namespaces/kube-system", 0); e != nil { // the user may have no right to read it
		p.plan.Cluster = model.UID(e.Object.Fields)
	}
	p.maker.Reallocates = true
	p.maker.Retained = func(string) bool { return true } // the API server is asked later
	p.plan.secrets = make(map[string]map[string]any)
	for _, c := range p.candidates {
		e, made := p.prepare(ctx, c)
		// A controller's reaction to an earlier run belongs to the incident. Undo has its own plan.
		overwritten := c.exists() && e.Resource.Kind == "Secret" && len(p.Chosen) == 0 && apply.Reacted(p.lastWritten(c.key).Fields)
		if !overwritten {
			p.noteLost(c, e, made)
		}
		o := &apply.Object{
			Title: e.FullTitle(), Args: e.Arguments(), Manifest: made.Fields, Stored: e.Object.Fields, Err: e.Err,
			UID: c.uid, Type: e.Resource, Ties: c.ties, Doomed: c.doomed, Enforced: overwritten, VolumeAdvice: p.volumeAdvice(c),
		}
		for _, v := range p.successors(c) {
			if c.owner != "" && len(v.ownerRefs) >= len(c.owners) {
				o.LinkedUID = v.uid
			}
		}
		switch {
		case e.Err != nil && awaited[e.Resource.Kind] != "":
			o.Manifest = map[string]any{
				"apiVersion": awaited[e.Resource.Kind], "kind": e.Resource.Kind, "metadata": map[string]any{"namespace": e.Namespace, "name": e.Name},
			}
		case e.Err != nil:
			p.plan.unreadable = append(p.plan.unreadable, o)
			continue
		case made.Fields == nil:
			continue
		case manifest.BuiltinKind(made) == "" && e.Object.Fields["status"] != nil:
			o.Manifest["status"] = gitops.IdleStatus(e.Group(), e.Object.Fields)
		}
		if made.IsSecret() && !p.ShowSecrets {
			p.plan.secrets[o.Title] = nested.Map(o.Manifest, "data")
		}
		p.plan.Objects = append(p.plan.Objects, o)
	}
	if len(p.replaces) > 0 {
		p.plan.ifCreated = p.replaceAdvice()
	}
	if p.pastVersion() || !p.InUse {
		p.plan.ifExisting = "--apply does not roll back objects that exist"
	}
}

// noteLost names a Secret or claim that is wanted, but cannot return.
func (p *planner) noteLost(c *candidate, e *query.Entry, made object.Object) {
	if !model.Builtin(c.resource.Kind).Irreplaceable || hasContents(c.resource) || len(p.Chosen) > 0 { // undo has its own plan
		return
	}
	var why string
	switch {
	case e.Err != nil:
		why = "it cannot be read"
	case made.Fields == nil:
	case c.doomed && c.deleting, c.successor == terminating:
		why = "it is still being deleted"
	case c.exists() && supplants(p.lastWritten(c.key), e.Object):
		why = "another one has taken its place; to get its data back, run " + undoCommand(c, e)
	}
	if why != "" {
		p.plan.Lost = append(p.plan.Lost, e.FullTitle()+" cannot return, because "+why)
	}
}

func undoCommand(c *candidate, e *query.Entry) string {
	return fmt.Sprintf("keelson undo %s --revision=%d --include=controlled", e.Arguments(), c.readableAt)
}

// supplants reports whether the successor of a Secret or claim lacks its values or its volume.
func supplants(now, old object.Object) bool {
	if now.Fields == nil {
		return false
	}
	volume := model.VolumeOf(now.Fields)
	otherVolume := volume != "" && model.VolumeOf(old.Fields) != "" && volume != model.VolumeOf(old.Fields)
	return otherVolume || apply.ReplacesValues(old.Fields, now.Fields)
}

// replaceAdvice says how to follow a warning that advises another restore of a created object.
func (p *planner) replaceAdvice() string {
	what, cautions := "another version", ""
	if slices.ContainsFunc(p.replaces, mayAdopt) {
		what += " or missing claims"
		cautions += ". Use kubectl delete --cascade=orphan, or Kubernetes also deletes the pods and claims that the object has adopted. " +
			"A new claim that a StatefulSet has created in place of a missing one stays, and undelete does not replace it"
	}
	if slices.ContainsFunc(p.replaces, func(r object.Resource) bool { return r.Kind == "Job" }) {
		cautions += ". After you delete a Job, delete its pods as well, or they keep running beside those of the next restore"
	}
	if slices.ContainsFunc(p.replaces, func(r object.Resource) bool { return r.Kind == "" }) {
		cautions += ". If you delete a custom resource, its controller may still destroy what the resource manages"
	}
	if slices.ContainsFunc(p.replaces, isStorage) {
		cautions += ". Before you delete a claim or volume, set the volume's reclaim policy to Retain, or you lose its data"
	}
	if slices.ContainsFunc(p.candidates, func(c *candidate) bool { return hasContents(c.resource) }) {
		cautions += ". Do not delete a namespace or definition: that deletes everything in it"
	}
	return "--apply replaces nothing, so to restore " + what + " as advised above, first delete the object that this run has created" + cautions
}

// Result is the outcome of Plan.Apply.
type Result struct {
	apply.Summary
	Total    int
	Warnings []string // from the API server
	Advice   []string
	Goals    []*apply.Goal // for Plan.Converge
}

// Subset returns a plan with copies of the wanted objects. Each call of Apply needs its own, because it modifies them.
func (p *Plan) Subset(wanted func(title string) bool) *Plan {
	subset := *p
	subset.Objects, subset.unreadable = nil, nil
	for _, o := range p.Objects {
		if wanted(o.Title) {
			o = new(*o)
			o.Manifest, o.Stored = nested.Clone(o.Manifest), nested.Clone(o.Stored)
			subset.Objects = append(subset.Objects, o)
		}
	}
	for _, o := range p.unreadable {
		if wanted(o.Title) {
			subset.unreadable = append(subset.unreadable, o)
		}
	}
	return &subset
}

// Apply creates the objects through an API server; see apply.Run. The texts of its outcomes are safe to print.
func (p *Plan) Apply(ctx context.Context, api *client.Client, options apply.Options) (r Result, err error) {
	options.Report = p.masking(options.Report)
	for _, o := range p.unreadable {
		options.Report(apply.Failure(o.Title, o.Err))
	}
	r.Summary, err = apply.Run(ctx, api, p.Objects, options)
	r.Total, r.Failed = len(p.Objects)+len(p.unreadable), r.Failed+len(p.unreadable)
	for _, o := range p.Objects {
		if goal := o.Goal(); goal != nil && !options.DryRun {
			r.Goals = append(r.Goals, goal)
		}
		for _, text := range o.Warnings {
			r.Warnings = append(r.Warnings, o.Title+": the API server says: "+escape(query.MaskQuoted(text, p.secrets[o.Title])))
		}
	}
	if p.ifCreated != "" && r.Created > 0 && !options.DryRun {
		r.Advice = append(r.Advice, p.ifCreated)
	}
	if p.ifExisting != "" && r.Existing > 0 {
		r.Advice = append(r.Advice, p.ifExisting)
	}
	return r, err
}

// Converge follows Apply; see apply.Converge. It counts the goals that it has missed.
func (p *Plan) Converge(ctx context.Context, c *client.Client, goals []*apply.Goal, report func(apply.Outcome)) (missed int, err error) {
	err = apply.Converge(ctx, apply.NewAPI(c, apply.FieldManager, false), goals, p.masking(func(o apply.Outcome) {
		if o.Result == apply.Failed {
			missed++
		}
		report(o)
	}))
	return missed, err
}

// masking makes the texts of outcomes safe to print.
func (p *Plan) masking(report func(apply.Outcome)) func(apply.Outcome) {
	return func(o apply.Outcome) {
		if result, cause, ok := strings.Cut(o.Text, ": "); ok {
			o.Text = result + ": " + query.MaskQuoted(cause, p.secrets[o.Title])
		}
		o.Text = escape(o.Text)
		report(o)
	}
}
