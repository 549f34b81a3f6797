package decide

import (
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/helm"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// IsSync reports whether a GitOps controller applies other objects for this one.
func (o *Object) IsSync() bool { return gitops.IsSync(o.resourceName()) }

func (o *Live) suspended() bool { return len(gitops.Suspensions(o.resourceName(), o.Fields)) > 0 }

// adviseOnSyncs warns of the syncs that would take the steps back, and says how to suspend them.
func (d *decider) adviseOnSyncs() {
	for _, s := range d.plan.Steps {
		sync := gitops.SyncOf(s.Newest())
		if sync == (gitops.Sync{}) || s.Action == Complete || s.Action == Retain {
			continue
		}
		chain := d.syncChain(sync.Link)
		if d.goesBackToo(sync.Link, chain) {
			continue
		}
		var commands []Command
		for _, o := range slices.Backward(chain) {
			if !o.suspended() && !d.stopped(o) {
				commands = append(commands, o.patch(gitops.Patch(gitops.Suspension(o.resourceName()))))
			}
		}
		if len(chain) == 0 || len(commands) > 0 {
			s.Notes = append(s.Notes, sync.Warning)
		}
		d.plan.Advise(Advice{Why: "Suspend the sync until the repository is fixed", Commands: commands, Again: true})
		if by := d.enforcer(s.Newest(), s.Action); by != nil && s.undoesSync() && !slices.Contains(d.plan.Enforcers, by.Title) {
			d.plan.Enforcers = append(d.plan.Enforcers, by.Title)
		}
	}
}

// undoesSync reports whether a step may lead away from the repository. That of a manual change leads back to it.
func (s *Step) undoesSync() bool {
	if s.Action == Revert && nested.Same(s.Target, s.Now.Fields) {
		return false
	}
	return slices.ContainsFunc(s.Edits, func(e Edit) bool {
		unrecorded := len(e.By) == 0 && !e.User.IsHuman() && !e.Before.Terminating()
		return unrecorded || slices.ContainsFunc(e.By, gitops.IsApplier)
	})
}

// enforcer returns the sync that takes back an action on an object without waiting for a commit, or nil.
func (d *decider) enforcer(fields map[string]any, action Action) *Live {
	sync := d.syncs[gitops.SyncOf(fields).Link]
	if sync == nil || gitops.Exempt(fields) || d.stopped(sync) {
		return nil
	}
	parent := d.syncs[gitops.SyncOf(sync.Fields).Link]
	resumes := parent != nil && !parent.suspended() && !d.stopped(parent) && gitops.Resumes(parent.resourceName(), sync.Fields)
	if sync.suspended() && !resumes {
		return nil
	}
	heals, prunes := gitops.Enforces(sync.resourceName(), sync.Fields)
	if action == Recreate {
		heals = prunes
	}
	if !heals && !d.rewindsRelease(sync) {
		return nil
	}
	return sync
}

// rewindsRelease reports whether the plan deletes a record of a sync's Helm release, which makes Flux upgrade it again.
func (d *decider) rewindsRelease(sync *Live) bool {
	return slices.ContainsFunc(d.plan.Steps, func(s *Step) bool {
		deletesRecord := s.Action == Delete && s.Record() != helm.Release{}
		return deletesRecord && slices.ContainsFunc(gitops.Trackers(s.Now.Fields), func(l gitops.Link) bool { return d.syncs[l] == sync })
	})
}

// stopped reports whether the controller of a sync is scaled to zero.
func (d *decider) stopped(sync *Live) bool { return d.stoppedSyncs[sync.resourceName()] }

// findSyncs indexes the live syncs, and their stopped controllers.
func (d *decider) findSyncs() {
	d.syncs, d.stoppedSyncs = make(map[gitops.Link]*Live), make(map[string]bool)
	for _, o := range d.Live {
		if o.IsWorkload() && nested.Get[any](o.Fields, "spec", "replicas") == int64(0) {
			d.stoppedSyncs[gitops.RunBy(o.Name)] = true
		}
		for _, link := range gitops.Identities(o.resourceName(), o.Fields) {
			if d.syncs[link] == nil && !o.Terminating() {
				d.syncs[link] = o
			}
		}
	}
}

// syncChain returns the object of a sync, and those that would in turn take back its suspension.
func (d *decider) syncChain(link gitops.Link) (chain []*Live) {
	for o := d.syncs[link]; o != nil && !slices.Contains(chain, o); o = d.syncs[link] {
		chain, link = append(chain, o), gitops.SyncOf(o.Fields).Link
		for _, ref := range model.Owners(o.Fields) {
			if strings.EqualFold(nested.String(ref, "kind"), "ApplicationSet") {
				link = gitops.Link{Resource: gitops.ApplicationSets, Namespace: o.Namespace, Name: nested.String(ref, "name")}
			}
		}
	}
	return chain
}

// goesBackToo reports whether the plan also takes back what a sync applies, so that the sync agrees with the steps.
func (d *decider) goesBackToo(link gitops.Link, chain []*Live) bool {
	return slices.ContainsFunc(d.plan.Steps, func(s *Step) bool {
		switch {
		case !s.custom():
			return len(chain) > 0 && s.repairsValuesOf(chain[0])
		case len(chain) == 0:
			return slices.Contains(gitops.Identities(s.resourceName(), s.Then.Fields), link)
		}
		generates := len(chain) > 1 && s.Key == chain[1].Key && s.resourceName() == gitops.ApplicationSets
		supplies := s.Resource.Group == gitops.FluxSources && s.Name == gitops.SourceOf(chain[0].Fields).Name
		drives := s.Key == chain[0].Key || generates || supplies
		return drives && !nested.Same(gitops.Inputs(s.Now.Fields), gitops.Inputs(s.Target))
	})
}

// repairsValuesOf reports whether a step takes back a change to the values that a sync reads, and no repository has that change.
func (s *Step) repairsValuesOf(sync *Live) bool {
	link := gitops.Link{Resource: s.resourceName(), Namespace: s.Namespace, Name: s.Name}
	if s.Action == Complete || !slices.Contains(gitops.InputsOf(sync.Fields), link) {
		return false
	}
	fromRepository := gitops.SyncOf(s.Newest()) != gitops.Sync{} && s.undoesSync()
	return !fromRepository && (s.Action != Revert || s.ordersDiffer(s.Now.Fields, s.Target))
}
