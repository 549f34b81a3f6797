package decide

import (
	"slices"

	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/helm"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// guardsSecrets reports whether the user has left it to undo which Secrets go back.
func (it *item) guardsSecrets() bool {
	return !it.chosen() && !it.request.includes(Secrets) && !it.request.includes(Controlled)
}

// findGenerators notes the writers who may have put the only copy of a value into a Secret. It looks
// only at that Secret, so no evidence that a compaction drops can change the result.
func (it *item) findGenerators() {
	if !it.Is("Secret") || it.Record() != (helm.Release{}) || it.err() != nil || !it.guardsSecrets() {
		return
	}
	for _, e := range it.Edits {
		if e.Event == writers.Deleted || e.Before.Terminating() {
			continue
		}
		suspects := e.By
		if len(suspects) == 0 || e.Gap {
			suspects = slices.Concat(suspects, it.subject.Managers)
		}
		if len(suspects) == 0 && len(gitops.Trackers(it.Newest())) == 0 {
			suspects = []string{""}
		}
		for _, name := range suspects {
			if setsValues(e) && it.mayGenerate(name, e) {
				it.generators = append(it.generators, name)
			}
		}
	}
}

// setsValues reports whether an edit may have added or replaced a value.
func setsValues(e Edit) bool {
	for name, value := range nested.Map(e.After.Fields, "data") {
		if !nested.Same(value, nested.Map(e.Before.Fields, "data")[name]) {
			return true
		}
	}
	return e.After.Fields == nil
}

func (it *item) mayGenerate(writer string, e Edit) bool {
	switch by := it.request.By; {
	case it.subject.Copies(writer), slices.ContainsFunc(e.By, writers.IsOwn):
		return false
	case e.User.Name != "" && by.Match(e.User.Names()...):
		return false
	case !writers.IsEditor(writer):
		return !by.Match(writer)
	case e.User.Name != "":
		return !e.User.IsHuman() || !it.Then.exists()
	}
	// Jobs store their keys with kubectl too, in a new Secret or in a placeholder.
	return e.Event == writers.Created || !it.Then.exists() || isPlaceholder(it.Then.Fields)
}

func isPlaceholder(secret map[string]any) bool {
	for _, value := range nested.Map(secret, "data") {
		if nested.String(value) != "" {
			return false
		}
	}
	return true
}

// generated reports whether the writers of an event include one of the generators.
func (it *item) generated(event writers.Event, by []string) bool {
	if len(by) == 0 {
		by = []string{""}
	}
	return event != writers.Deleted && slices.ContainsFunc(by, func(name string) bool { return slices.Contains(it.generators, name) })
}

// onlyCopy says how the deletion of a new object could lose a generated Secret; "" if it cannot.
func (d *decider) onlyCopy(it *item) string {
	if len(it.generators) > 0 {
		return "a program may have generated its values"
	}
	owned := d.Graph.dependent(it.Now.Fields, func(n *node) bool { return n.Is("Secret") && n.created > d.Revision })
	if owned != nil && it.guardsSecrets() && !d.includes(Data) {
		return "it owns " + owned.Title
	}
	return ""
}

// isRevoked reports whether the earlier object is a token that may have been deleted in order to revoke it.
func (it *item) isRevoked() bool {
	stays := it.Now.exists() && !it.Replaced()
	return model.IsToken(it.Then.Fields) && !it.Named && !it.followed && !stays
}

func (d *decider) leaveRevoked(it *item) {
	d.leave(Revoked, it, "")
	d.plan.Offer("Bring back a token. Whoever has it may get access again", it.undo(Controlled))
}

// offerSecrets adds a command for each Secret that stays because of its writers.
func (d *decider) offerSecrets() {
	offered := make(map[*Object]bool)
	for _, r := range d.plan.Left { // the reason that covers the others comes first
		byWriter := r.Is("Secret") && slices.Contains([]Reason{Controlled, Doubtful}, r.Reason)
		if !offered[r.Object] && (byWriter || r.Reason == Secrets) {
			offered[r.Object] = true
			d.offerSecret(r.Object, r.Reason)
		}
	}
}

func (d *decider) offerSecret(secret *Object, include Reason) {
	d.plan.Offer("Take back a Secret. Its current values may be the only copy", d.undoSecret(secret, include))
}

// undoSecret returns the command that takes back a Secret, also if its writer has changed it after Request.Until.
func (d *decider) undoSecret(secret *Object, include Reason) Command {
	c := secret.undo(include)
	c.Unbounded = slices.ContainsFunc(d.items, func(it *item) bool {
		stays := func(e Edit) bool { return e.IsLater(d.Until) && it.reasonToLeave(e.Event, e.By) == include }
		return it.Key == secret.Key && slices.ContainsFunc(it.Edits, stays)
	})
	return c
}

// mayBeGenerated judges a Secret without its history.
func mayBeGenerated(secret *Live) bool {
	if secret.Record() != (helm.Release{}) {
		return false
	}
	subject := writers.NewSubject(secret.Key, secret.Title, secret.Resource, secret.Fields)
	return secret.Fields == nil || slices.ContainsFunc(model.Entries(secret.Fields), func(entry any) bool {
		hasValues := model.FieldSet(entry, "f:data") != nil || model.FieldSet(entry, "f:stringData") != nil
		return hasValues && !subject.Copies(model.Manager(entry))
	})
}

// generatedIn returns a generated Secret that is deleted with an object, or nil.
func (g *Graph) generatedIn(n *node) *node {
	for _, secret := range g.generated {
		inside := n.Is("Namespace") && secret.Namespace == n.Name
		if secret == n || inside || slices.Contains(g.dependents[n.uid], secret) {
			return secret
		}
	}
	return nil
}
