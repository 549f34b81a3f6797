package decide

import (
	"slices"

	"github.com/keelson-io/keelson/internal/kube/apply"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// Guard is a Secret whose values a controller may replace in reaction to a step.
type Guard struct {
	*Object
	Now, Then map[string]any // the Secret may keep the values of Now, and otherwise gets those of Then
}

// Output returns the name of the Secret that a controller generated for the earlier object, or "".
func (c *Change) Output() string { return gitops.OutputOf(c.resourceName(), c.Then.Fields) }

// Issued reports whether the earlier object is a Secret that a controller has generated for another object.
func (c *Change) Issued() bool {
	issuer, _ := gitops.IssuerOf(c.Then.Fields)
	return issuer != nil
}

// followOutputs gives a reverted object the key that it had. Its controller would otherwise replace the current one with a third.
func (d *decider) followOutputs() {
	for _, it := range d.items {
		if it.Output() == "" || !it.wanted() {
			continue
		}
		secret, run := d.find("secrets", it.Namespace, it.Output()), it.revertedBy()
		reverts := it.step != nil && it.step.Action == Revert
		returns := reverts && it.ordersDiffer(it.Now.Fields, it.step.Target)
		if affected := returns || run != nil; !affected || secret == nil || !mayKeep(secret) {
			continue
		}
		i := slices.IndexFunc(d.items, func(other *item) bool { return other.Key == secret.Key })
		switch {
		case i >= 0 && d.items[i].replacedSince(it):
			if returns || d.items[i].reactedTo(*run) {
				d.items[i].follow(it)
			}
		case reverts:
			it.step.Guards = append(it.step.Guards, Guard{&secret.Object, secret.Fields, secret.Fields})
			it.step.Notes = append(it.step.Notes, keepsKey(secret.Fields))
		}
	}
}

// guardValues watches the Secrets that an unknown controller has changed in answer to the edits that go back. Their values may be in
// use by now, so they stay. But if the controller answers the revert with a third set, those are lost anyway, and the first ones return.
func (d *decider) guardValues() {
	for _, s := range d.plan.Steps {
		selective := len(d.By) > 0 || d.Operation
		stays := func(e Edit) bool {
			return (e.IsLater(d.Until) || selective && !s.requested(e)) && s.reasonToLeave(e.Event, e.By) == ""
		}
		if s.Action != Revert || !s.custom() || slices.ContainsFunc(s.Edits, stays) {
			continue
		}
		for _, it := range d.items {
			left := it.Is("Secret") && it.step == nil && !it.spared() && !it.Issued() && it.err() == nil
			if !left || !it.OwnedBy(&s.Change) || !it.replacedSince(s.item) {
				continue
			}
			edits := it.editsSince(s.item)
			if earlier := edits[0].Before.Fields; earlier != nil && !slices.ContainsFunc(edits, func(e Edit) bool { return !s.prompted(e) }) {
				s.Guards = append(s.Guards, Guard{&it.Object, it.Now.Fields, earlier})
				s.Notes = append(s.Notes, "if its controller then replaces the values of "+it.Title+" again, brings back the earlier ones")
			}
		}
	}
}

// OwnedBy reports whether the current object belongs to another.
func (c *Change) OwnedBy(owner *Change) bool {
	uid := model.UID(owner.Now.Fields)
	return slices.ContainsFunc(model.Owners(c.Now.Fields), func(ref any) bool { return nested.String(ref, "uid") == uid })
}

// prompted reports whether the last write of another object's edit has promptly followed an edit that goes back.
func (it *item) prompted(answer Edit) bool {
	last := answer.Last()
	return slices.ContainsFunc(it.Edits, func(e Edit) bool {
		prompt := e.Revision < last.Revision && last.Time.Sub(e.timeBefore(last.Revision)) <= apply.Reaction
		return prompt && it.reasonToLeave(e.Event, e.By) == ""
	})
}

// revertedBy returns the edit with which an earlier run has taken back what the object's controller acts on, or nil.
func (it *item) revertedBy() *Edit {
	for _, e := range slices.Backward(it.Edits) {
		if it.repeats(e) && it.ordersDiffer(e.Before.Fields, e.After.Fields) {
			return &e
		}
	}
	return nil
}

// mayKeep reports whether an existing Secret is an issuer's, and the user has not asked to leave it alone.
func mayKeep(secret *Live) bool {
	issuer, _ := gitops.IssuerOf(secret.Fields)
	return issuer != nil && !secret.Excluded && !IsProtected(secret.Fields)
}

// editsSince returns the edits that follow the first one of another object that goes back.
func (it *item) editsSince(other *item) []Edit {
	for _, bad := range other.Edits {
		if other.reasonToLeave(bad.Event, bad.By) == "" {
			return slices.DeleteFunc(slices.Clone(it.Edits), func(e Edit) bool { return e.Revision < bad.Revision })
		}
	}
	return nil
}

// replacedSince reports whether a Secret has got other values since the first bad edit of the object that it belongs to.
func (it *item) replacedSince(owner *item) bool {
	edits := it.editsSince(owner)
	return len(edits) > 0 && !nested.Same(edits[0].Before.Fields["data"], it.Now.Fields["data"])
}

// reactedTo reports whether the last change of an object is no later than the reactions to a run, or to those that have continued it.
func (it *item) reactedTo(run Edit) bool {
	for _, e := range it.Edits {
		if e.isOwn() && e.Revision > run.Revision {
			run = e
		}
	}
	return it.Edits[len(it.Edits)-1].Time.Sub(run.Time) <= apply.Reaction
}

// follow makes a Secret go back to before the first bad edit of the object that it belongs to, unless that takes back more than the
// user has asked for.
func (it *item) follow(owner *item) {
	edits := it.editsSince(owner)
	byPerson := func(e Edit) bool { return !e.isOwn() && it.reasonToLeave(e.Event, e.By) == "" }
	tooMuch := it.spared() || !it.wanted() && slices.ContainsFunc(edits, byPerson)
	if tooMuch || !it.Issued() || edits[0].Before.Fields == nil {
		return
	}
	it.Then, it.Edits, it.Selected, it.skip, it.follows = edits[0].Before, edits, true, "", owner.step
	it.overrideControllers()
}

// noteKeys says in the plan what else a run changes, so that a restored key stays.
func (d *decider) noteKeys() {
	for _, s := range d.plan.Steps {
		restores := s.Action == Recreate || s.Action == Revert && !nested.Same(s.Target["data"], s.Now.Fields["data"])
		if restores && s.Issued() {
			s.Notes = append(s.Notes, keepsKey(s.Then.Fields))
		}
	}
}

func keepsKey(secret map[string]any) string {
	issuer, _ := gitops.IssuerOf(secret)
	return "stops " + issuer.Name + " from replacing the key: removes a condition " + issuer.Condition + " and a newer " + issuer.RequestKind
}
