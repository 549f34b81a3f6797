package undo

import (
	"context"
	"fmt"
	"slices"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/internal/kube/restore"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/printable"
)

// event says what has happened to the object.
func (d *difference) event() string {
	switch {
	case d.earlier == nil:
		return "created"
	case d.latest == nil:
		return "deleted"
	case d.replaced():
		return "deleted and created again"
	}
	return "changed"
}

// routine reports whether the change is a cluster's normal turnover, which nobody wants to read about.
func (d *difference) routine() bool {
	disposable := func(fields map[string]any) bool {
		return fields == nil || objects.Disposable(object.Object{Fields: fields}) ||
			d.Resource.Kind == "Endpoints" && objects.OnlyControllers(objects.Managers(fields))
	}
	return objects.Runtime(d.Resource) && d.Resource.Kind != "Node" || d.either() != nil && disposable(d.then) && disposable(d.now)
}

// controlled reports whether the whole object is a controller's business. In others, single fields may be.
func (p *planner) controlled(d *difference) bool {
	switch {
	case p.includes(Controlled):
		return false
	case objects.Runtime(d.Resource), objects.Owned(d.then), objects.Owned(d.now):
		return true
	case d.then != nil && d.now != nil:
		return false
	}
	managers := objects.Managers(d.either())
	return objects.OnlyControllers(managers) && !p.By.Match(managers...)
}

// runsOnce reports whether the earlier object was a task, which may have finished since.
func (d *difference) runsOnce() bool {
	policy := nested.String(d.then, "spec", "restartPolicy")
	return d.Resource.Kind == "Job" || d.Resource.Kind == "Pod" && (policy == "Never" || policy == "OnFailure")
}

// decideAll plans the steps for the objects that exist.
func (p *planner) decideAll(ctx context.Context) (err error) {
	for _, d := range p.selected.sorted() {
		known := d.then != nil && d.now != nil
		switch {
		case d.latest == nil, d.routine():
		case d.earlier == nil && terminating(d.now):
		case known && !terminating(d.now) && (d.err != nil || p.controlled(d)) && same(intent(d.then), intent(d.now)):
		case d.earlier == nil && holdsData(d.Resource) && !objects.Owned(d.now) && d.err == nil:
			err = p.planDeletion(ctx, d)
		case terminating(d.now) && (!p.controlled(d) || holdsData(d.Resource)):
			p.refuse(d, "it is still being deleted, which cannot be canceled: wait until it is gone"+restore.RetainAdviceFor(d.Resource.Kind))
		case p.controlled(d):
			p.leave(Controlled, d, d.event())
		case d.err != nil:
			p.refuseUnknown(d)
		case d.earlier == nil:
			err = p.planDeletion(ctx, d)
		case d.replaced() && d.runsOnce() && !p.includes(Jobs): // such as a hook of Helm
			p.leave(Jobs, d, d.event())
		default:
			err = p.planRevert(ctx, d)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *planner) refuseUnknown(d *difference) {
	p.refuse(d, "its exact state is unknown: "+d.err.Error()+objects.DecryptAdvice(d.err))
}

func (p *planner) planDeletion(ctx context.Context, d *difference) error {
	g, err := p.graphOf(ctx, d.Namespace)
	if err != nil {
		return err
	}
	step := &Step{Action: Delete, Title: d.title(), Notes: gitOpsNotes(d.now), difference: d}
	loss := p.lossByDeletion(g, d)
	if loss != "" {
		step.Notes = append(step.Notes, "MAY DESTROY DATA: "+printable.Line(loss))
	}
	switch {
	case loss != "" && !p.includes(Data):
		p.leave(Data, d, "not deleted: "+loss)
		p.kept = append(p.kept, d)
	case d.conflict != "":
		p.refuse(d, d.conflict)
	default:
		p.plan.Steps = append(p.plan.Steps, step)
	}
	return nil
}

func (p *planner) planRevert(ctx context.Context, d *difference) error {
	r := p.revert(d, d.now)
	for _, k := range r.kept {
		p.leave(k.reason, d, "keeps "+k.fields)
	}
	step := &Step{Action: Revert, Title: d.title(), difference: d}
	switch {
	case same(r.target, d.now):
		if p.managersChanged(d, len(r.kept) == 0 && d.conflict == "") {
			step.Diff, p.plan.Steps = []string{"metadata.managedFields"}, append(p.plan.Steps, step)
		}
		return nil
	case d.conflict != "":
		p.refuse(d, d.conflict)
		return nil
	case manifestOf(d.then)["apiVersion"] != manifestOf(d.now)["apiVersion"]:
		p.refuse(d, fmt.Sprintf("it was stored as %s, which keelson cannot convert to %s", d.then["apiVersion"], d.now["apiVersion"]))
		return nil
	}
	if d.Resource.Kind == "" && !p.includes(Data) {
		g, err := p.graphOf(ctx, d.Namespace)
		if err != nil {
			return err
		}
		if n := g.dependent(uidOf(d.now), func(n *node) bool { return n.data && !n.disposable && n.created > p.Revision }); n != nil {
			p.leave(Data, d, "not reverted: its controller could delete the new "+n.title)
			p.kept = append(p.kept, d)
			return nil
		}
	}
	step.Diff = describe(p.Differences(d.Key, d.now, r.target))
	step.Notes = slices.Concat(credentialNotes(d.now, r.target), gitOpsNotes(d.now))
	p.plan.Steps = append(p.plan.Steps, step)
	return nil
}

// scaling says who decides on the replicas of a workload.
type scaling int

const (
	byOwner      scaling = iota // the manager of the field
	byAutoscaler                // one that exists after the undo
	byUndo                      // its autoscaler is taken back
)

func (p *planner) findAutoscalers(ctx context.Context) error {
	targets := make(map[[3]string]scaling)
	note := func(autoscaler map[string]any, s scaling) {
		ref := nested.Map(autoscaler, "spec", "scaleTargetRef")
		id := [3]string{nested.String(autoscaler, "metadata", "namespace"), nested.String(ref, "kind"), nested.String(ref, "name")}
		if targets[id] != byAutoscaler {
			targets[id] = s
		}
	}
	autoscalers := past.Prefix(p.Prefix + "horizontalpodautoscalers/")
	undone := func(d *difference) bool {
		return d != nil && autoscalers.Has([]byte(d.Key)) && d.conflict == "" && !p.controlled(d)
	}
	err := p.Live(ctx, past.In(autoscalers), 0, func(v *past.Version) error {
		if !undone(p.selected[string(v.Key)]) {
			note(p.Peek(v).Object.Fields, byAutoscaler)
		}
		return nil
	})
	for _, d := range p.selected {
		if undone(d) {
			note(d.now, byUndo)
			note(d.then, byAutoscaler)
		}
	}
	for _, d := range p.selected {
		d.scaling = targets[[3]string{d.Namespace, nested.String(d.now, "kind"), d.Name}]
	}
	return err
}
