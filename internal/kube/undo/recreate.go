package undo

import (
	"context"
	"maps"
	"slices"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/internal/kube/restore"
	"github.com/keelson-io/keelson/internal/kube/undelete"
	"github.com/keelson-io/keelson/pkg/past/manifest"
)

// planRecreation hands the deleted objects to package undelete.
func (p *planner) planRecreation(ctx context.Context) error {
	chosen, err := p.chooseDeleted(ctx)
	if err != nil {
		return err
	}
	request, gone := undelete.Request{Revision: p.Revision, Apply: true}, make(differences)
	if p.includes(Jobs) {
		request.Include = []string{undelete.Reason(manifest.Ended).Override()}
	}
	for _, d := range chosen.sorted() {
		switch {
		case d.latest != nil:
		case d.routine(): // undelete knows when an unfinished rollout needs it
			if d.err != nil || d.runsOnce() {
				continue
			}
		case d.err != nil:
			p.refuseUnknown(d) // undelete still gets it, and holds back the workloads that need it
		case d.conflict != "":
			p.refuse(d, d.conflict)
			continue
		case d.runsOnce() && !p.includes(Jobs):
			p.leave(Jobs, d, d.event())
			continue
		case d.Resource.Kind == "PersistentVolume" && nested.String(d.then, "spec", reclaimPolicy) != "Retain" && !p.includes(Data):
			p.leave(Data, d, "not recreated: its reclaim policy has erased it, or could do so")
			continue
		}
		request.Chosen, gone[d.title()] = append(request.Chosen, d.earlier), d
	}
	if len(request.Chosen) == 0 {
		return nil
	}
	store := *p.Store
	store.Labels = nil // dependents need not match
	if p.plan.deleted, err = undelete.New(ctx, &store, request); err != nil {
		return err
	}
	for _, o := range p.plan.deleted.Objects {
		if d := gone[o.Title]; d.latest == nil && o.Err == nil {
			notes := slices.Concat(credentialNotes(nil, d.then), gitOpsNotes(d.then))
			p.plan.Steps, p.plan.Warnings = append(p.plan.Steps, &Step{Action: Recreate, Title: o.Title, Notes: notes}), p.plan.deleted.Warnings
		}
	}
	return nil
}

// missing reports whether the earlier object is gone, or was recreated by a run that may not have finished.
func (p *planner) missing(d *difference) bool {
	if d.earlier == nil || d.latest != nil && d.latest.Created <= p.Revision || objects.Runtime(d.Resource) && d.Resource.Kind != "Node" {
		return false
	}
	if p.decode(d).latest == nil {
		return d.earlier != nil
	}
	return d.replaced() && !terminating(d.now) && slices.Contains(objects.Managers(d.now), restore.FieldManager)
}

// chooseDeleted returns the missing objects that no controller replaces, and those that were deleted with them.
func (p *planner) chooseDeleted(ctx context.Context) (differences, error) {
	chosen, nearby, searched := make(differences), make(differences), make(map[string]bool)
	for _, d := range p.selected {
		if !p.missing(d) || d.routine() {
			continue
		}
		alone, err := p.returnsAlone(ctx, d)
		if err != nil {
			return nil, err
		}
		if alone {
			chosen[d.Key], searched[p.scope(d.contentsIn())] = d, true
		}
	}
	for namespace := range searched {
		all, err := p.changesIn(ctx, namespace)
		if err != nil {
			return nil, err
		}
		maps.Copy(nearby, all)
	}
	maps.DeleteFunc(nearby, func(_ string, d *difference) bool { return !p.missing(d) })
	p.addDependents(chosen, nearby)
	for _, d := range p.selected.sorted() {
		if d.latest == nil && d.earlier != nil && chosen[d.Key] == nil && !d.routine() {
			p.leave(Controlled, d, d.event())
		}
	}
	return chosen, nil
}

// contentsIn returns the namespace of the objects that are deleted with this one; "" means any.
func (d *difference) contentsIn() string {
	if d.Resource.Kind == "Namespace" {
		return d.Name
	}
	return d.Namespace
}

// returnsAlone reports whether a deleted object is recreated even if none of its owners is.
func (p *planner) returnsAlone(ctx context.Context, d *difference) (bool, error) {
	if p.controlled(d) && !objects.Irreplaceable(d.Resource) {
		return false, nil
	}
	if len(ownersOf(d.then)) == 0 || p.includes(Controlled) {
		return true, nil
	}
	g, err := p.graphOf(ctx, "") // the owner may be cluster-scoped
	return slices.ContainsFunc(ownersOf(d.then), func(ref any) bool { return g.exists[nested.String(ref, "uid")] }), err
}

// addDependents chooses the candidates whose owner is chosen, or else their namespace or definition.
func (p *planner) addDependents(chosen, candidates differences) {
	for before := 0; before < len(chosen); {
		before = len(chosen)
		owners := make(map[string]bool)
		for _, d := range chosen {
			owners[uidOf(d.then)] = d.conflict == "" && (!d.routine() || d.Resource.Kind == "ReplicaSet") && (!d.runsOnce() || p.includes(Jobs))
		}
		for key, d := range candidates {
			owned := slices.ContainsFunc(ownersOf(d.then), func(ref any) bool { return owners[nested.String(ref, "uid")] })
			contained := chosen[p.Prefix+"namespaces/"+d.Namespace] != nil ||
				chosen[p.Prefix+"apiextensions.k8s.io/customresourcedefinitions/"+d.Group()] != nil
			if chosen[key] == nil && (owned || contained && len(ownersOf(d.then)) == 0 || d.err != nil && d.Resource.Kind == "Secret") {
				chosen[key] = d // the owners of an encrypted Secret are unknown
			}
		}
	}
}
