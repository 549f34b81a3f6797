package decide

import (
	"bytes"
	"errors"
	"slices"

	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/helm"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// Rewritten is the text of a remark on an object that was probably only encrypted again.
const Rewritten = "it was rewritten, but no writer has recorded a change"

// decide handles an object that exists. The first case that matches wins.
func (d *decider) decide(it *item) {
	if it.Routine || !it.Then.exists() && it.Now.Terminating() {
		return
	}
	switch {
	case it.skip != "":
		if it.Differs() {
			d.leave(it.skip, it, "")
		}
	case !it.Then.exists():
		d.decideNew(it)
	case it.Now.Terminating():
		d.decideTerminating(it)
	case it.err() != nil:
		d.decideUnknown(it)
	case it.assumed && !it.Differs():
		d.leave(Encrypted, it, Rewritten)
	case it.Replaced() && it.isRevoked():
		d.leaveRevoked(it)
	case it.Replaced() && it.runsOnce() && !d.includes(Jobs): // such as a hook of Helm
		d.leave(Jobs, it, "")
	default:
		d.planRevert(it)
	}
}

func (d *decider) decideNew(it *item) {
	reason := it.reasonToLeave(writers.Created, it.creators())
	if reason == Controlled && it.holdsData() && !model.IsOwned(it.Now.Fields) {
		reason = "" // such as the claim of a StatefulSet: it stays for its data
	}
	if reason == "" || reason == Secrets {
		d.planDeletion(it)
		return
	}
	d.leave(reason, it, "")
	// The object stays, but not what people have done to it, such as a wrong label on a new node.
	first := slices.IndexFunc(it.Edits, func(e Edit) bool {
		return e.Before.Fields != nil && len(e.By) > 0 && it.reasonToLeave(e.Event, e.By) == ""
	})
	if first >= 0 {
		it.Then, it.Edits = it.Edits[first].Before, it.Edits[first:]
		d.decide(it)
	}
}

func (d *decider) decideTerminating(it *item) {
	if reason := it.reasonToLeave(writers.Deleted, nil); reason != "" {
		d.leave(reason, it, "")
		return
	}
	d.refuse(it, "it is still being deleted, which cannot be canceled"+waitsOn(&Live{it.Object, it.Now}))
}

// decideUnknown handles an object of which a version cannot be read.
func (d *decider) decideUnknown(it *item) {
	if !it.Differs() {
		return
	}
	underKMS := func(s State) bool { return s.exists() && bytes.HasPrefix(s.Value, []byte("k8s:enc:kms:")) }
	reason := it.reasonToLeave(writers.Changed, nil)
	switch {
	case it.Record() != helm.Release{} && slices.ContainsFunc([]State{it.Then, it.Now}, underKMS): // no flag could help
		d.leave(Encrypted, it, "Helm's history will not match the release's objects until its next upgrade or rollback")
	case reason != "" && it.Now.exists():
		d.leave(reason, it, "")
	default:
		rewritten := errors.Is(it.Then.Err, object.ErrEncrypted) && errors.Is(it.Now.Err, object.ErrEncrypted)
		d.plan.Problems = append(d.plan.Problems, Problem{&it.Object, "its exact state is unknown: " + it.err().Error(), it.err(), rewritten})
		it.refused = true
	}
}

func (d *decider) planDeletion(it *item) {
	const destroysData = "MAY DESTROY DATA: "
	loss := d.lossByDeletion(it)
	adopted := d.Graph.dependent(it.Now.Fields, func(n *node) bool { return n.created <= d.Revision })
	switch spared := d.Graph.dependent(it.Now.Fields, func(n *node) bool { return n.spared }); {
	case it.err() != nil:
		d.decideUnknown(it)
	case spared != nil:
		d.leave(Protected, it, "not deleted: it owns "+spared.Title)
	case loss != "" && !d.includes(Data):
		d.leave(Data, it, "not deleted: "+loss)
		d.kept = append(d.kept, it)
	case d.onlyCopy(it) != "":
		d.leave(Secrets, it, "not deleted: "+d.onlyCopy(it))
		if !it.Is("Secret") { // which needs nothing else
			d.kept = append(d.kept, it)
		}
	case it.obstacle != "":
		d.refuse(it, it.obstacle)
	case !d.assess(Delete, it, nil):
		d.hold(it, "deleted")
	case adopted != nil:
		d.add(Delete, it, nil, "what it owns stays, because "+adopted.Title+" is older")
		it.step.Orphans = true
		if own := lossOf(&it.Object, it.Now.Fields); own != "" {
			it.step.Notes = append(it.step.Notes, destroysData+own)
		}
	case loss != "":
		d.add(Delete, it, nil, destroysData+loss)
	default:
		d.add(Delete, it, nil)
	}
}

func (d *decider) planRevert(it *item) {
	it.Converts = it.Moved() && d.converts(it)
	if reason := it.reasonForAllEdits(); it.Converts && reason != "" { // its field sets are those of another version
		d.leave(reason, it, "")
		return
	}
	it.hasData = d.hasData(it)
	r := it.revert(it.Now.Fields)
	if it.rescued != "" {
		r.kept = append(r.kept, kept{Later, it.rescued})
	}
	for _, k := range r.kept {
		d.leave(k.reason, it, "keeps "+k.fields)
	}
	switch claim := d.gainedClaim(it); {
	case nested.Same(r.target, it.Now.Fields):
		if it.managersChanged(len(r.kept) == 0 && it.obstacle == "") {
			d.add(Revert, it, r.target)
		}
	case it.obstacle != "":
		d.refuse(it, it.obstacle)
	case claim != nil:
		d.leave(Data, it, "not reverted: its controller could delete the new "+claim.Title)
		d.kept = append(d.kept, it)
	case !d.assess(Revert, it, r.target):
		d.hold(it, "reverted")
	default:
		d.add(Revert, it, r.target, credentialNotes(it.Now.Fields, r.target)...)
		if slices.ContainsFunc(it.step.Cause.By, it.overrides) {
			it.step.Notes = append(it.step.Notes, "takes back the work of a controller, which may be a lock or the only record of its state")
		}
	}
}

// overrides reports whether a writer is a controller whose changes the user wants back.
func (it *item) overrides(writer string) bool {
	return it.evidence.Writer(writer, it.subject).Role() == writers.Controller && it.reasonToLeave(writers.Changed, []string{writer}) == ""
}

// converts reports whether the API server does more to convert an object than to change its apiVersion.
func (d *decider) converts(it *item) bool {
	definition := d.find("customresourcedefinitions.apiextensions.k8s.io", "", it.resourceName())
	return definition == nil || nested.String(definition.Fields, "spec", "conversion", "strategy") == "Webhook"
}

// reasonForAllEdits is reasonToLeave if every edit has one.
func (it *item) reasonForAllEdits() (reason Reason) {
	for _, e := range it.Edits {
		if reason = it.reasonToLeave(e.Event, e.By); reason == "" {
			break
		}
	}
	return reason
}

// scaling says who decides on the replicas of a workload.
type scaling int

const (
	byOwner      scaling = iota // the manager of the field
	byUndo                      // its autoscaler is taken back
	byAutoscaler                // one that exists after the undo
)

// Autoscaled reports whether an autoscaler decides on the replicas of a step's workload, once they are not zero.
func (s *Step) Autoscaled() bool { return s.scaling == byAutoscaler && !s.request.includes(Controlled) }

func (d *decider) findAutoscalers() {
	const kind = "HorizontalPodAutoscaler"
	targets, undone := make(map[[3]string]scaling), make(map[string]bool)
	note := func(o *Object, autoscaler State, s scaling) {
		ref := nested.Map(autoscaler.Fields, "spec", "scaleTargetRef")
		id := [3]string{o.Namespace, nested.String(ref, "kind"), nested.String(ref, "name")}
		targets[id] = max(targets[id], s)
	}
	for _, it := range d.items {
		if it.Is(kind) && it.wanted() && it.obstacle == "" && it.reasonToLeave(writers.Changed, nil) == "" {
			undone[it.Key] = true
			note(&it.Object, it.Now, byUndo)
			note(&it.Object, it.Then, byAutoscaler)
		}
	}
	for _, o := range d.Live {
		if o.Is(kind) && !undone[o.Key] {
			note(&o.Object, o.State, byAutoscaler)
		}
	}
	for _, it := range d.items {
		it.scaling = targets[[3]string{it.Namespace, nested.String(it.Now.Fields, "kind"), it.Name}]
	}
}
