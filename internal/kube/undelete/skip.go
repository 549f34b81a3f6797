package undelete

import (
	"cmp"
	"maps"
	"slices"

	"github.com/keelson-io/keelson/internal/kube/apply"
	"github.com/keelson-io/keelson/internal/kube/manifest"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// Reason says why objects are left out. Package manifest has further reasons.
type Reason string

const (
	deletedEarlier = "deleted before their namespace or definition"
	interruptedRun = "unfinished; a CronJob creates only its next scheduled run"
	untilRestart   = "recreated only when kube-apiserver restarts, if it still serves them"
	beforeSince    = "deleted before --since"
	otherLabels    = "deleted with their owners, but do not match the label selector"
	claimedLater   = "may hold the data of a later claim"
	jobsOwnPods    = "would run in addition to the pods of their Job; to restore one, undelete it without the Job"
	resemblesList  = "kubectl would take them for lists because of their field items, and create those items instead; use --apply"
	revoked        = "tokens that may have been revoked; to restore one, name it"
	existsAgain    = "exist again"
	notGoneYet     = "still being deleted; wait until they are gone, and run the command again"
	stillDeleting  = "still being deleted with their owners; wait until they are gone, and run the command again"
	uncollected    = "their owners were deleted, but Kubernetes has not begun to delete them; " +
		"if they stay, remove their ownerReferences with kubectl edit to keep them"
)

// includeNames maps each reason to the value of --include that overrides it.
var includeNames = map[Reason]string{
	deletedEarlier: "earlier", manifest.Ended: "finished", manifest.Superseded: "history",
	manifest.Controlled: "controlled", interruptedRun: "controlled", untilRestart: "controlled", manifest.Momentary: "short-lived",
}

// Includable lists the values of Request.Include.
var Includable = []string{"earlier", "finished", "history", "controlled", "short-lived", "all"}

// Override returns the value of Request.Include that restores such objects anyway, or "".
func (r Reason) Override() string { return includeNames[r] }

func (r *Request) includes(reason Reason) bool {
	return slices.Contains(r.Include, reason.Override()) || slices.Contains(r.Include, "all")
}

// Routine reports whether nobody misses such objects, so that a count says enough.
func (r Reason) Routine() bool {
	return r == manifest.Momentary || r == manifest.Controlled || r == manifest.Superseded
}

// Earlier counts the objects that are left out because they were deleted just before their namespace or definition.
func (p *Plan) Earlier() int {
	return len(slices.Concat(slices.Collect(maps.Values(p.Skipped[deletedEarlier]))...))
}

// Explain returns the text of a reason, with the advice that fits the objects that it leaves out.
func (p *Plan) Explain(r Reason) string {
	storage := len(p.Skipped[r]["PersistentVolumeClaim"]) + len(p.Skipped[r]["PersistentVolume"])
	if storage > 0 && (r == notGoneYet || r == stillDeleting) {
		return string(r) + apply.RetainAdvice
	}
	return string(r)
}

func (p *planner) skip(reason Reason, e *query.Entry) {
	if p.plan.Skipped[reason] == nil {
		p.plan.Skipped[reason] = make(map[string][]string)
	}
	kind := cmp.Or(e.Object.Kind(), e.Resource.Kind, e.Resource.Name, "of unknown kind")
	p.plan.Skipped[reason][kind] = append(p.plan.Skipped[reason][kind], e.FullTitle())
}

// leaveOut reports whether a readable object is left out, and records why. left is the reason
// that its content gives, if any.
func (p *planner) leaveOut(c *candidate, e *query.Entry, left Reason, earlier bool) bool {
	switch {
	case left == revoked:
		p.skip(left, e)
	case left != "" && earlier && (c.owner != "" || left != manifest.Ended): // routine turnover, such as the pods of a rollout
	case left != "" && earlier: // restoring it takes both reasons
		p.skip(left, e)
		p.skip(deletedEarlier, e)
	case left == manifest.Controlled && e.Resource.Kind == "Job":
		p.skip(interruptedRun, e)
	case left == manifest.Controlled && createdAtStart(e):
		p.skip(untilRestart, e)
	case left != "":
		p.skip(left, e)
	case c.tooOld:
		p.skip(beforeSince, e)
	case !p.includes(manifest.Ended) && slices.ContainsFunc(p.successors(c), func(v *version) bool { return v.completed }):
		p.skip(manifest.Ended, e)
	case earlier:
		p.skip(deletedEarlier, e)
	case p.Apply: // it asks the API server what exists
		return false
	case c.doomed && c.deleting:
		p.skip(stillDeleting, e)
	case c.doomed:
		p.skip(uncollected, e)
	case c.successor == terminating:
		p.skip(notGoneYet, e)
	case c.exists():
		p.skip(existsAgain, e)
	default:
		return false
	}
	return true
}

// isRevoked reports whether c is a token that may have been deleted in order to revoke it. That holds unless it is known to have
// gone with another object that returns.
func (p *planner) isRevoked(c *candidate, e *query.Entry) bool {
	if !model.IsToken(e.Object.Fields) || c.named || len(p.Chosen) > 0 || c.exists() { // undo has its own rule
		return false
	}
	if p.pastVersion() || c.earlier {
		return true
	}
	withNamespace := p.comesWithNamespace(c) && isDeleted(p.nodeOf(p.byKey[p.Prefix+"namespaces/"+c.namespace]))
	return !c.followed && !withNamespace
}

// comesWithJob reports whether e is a pod of a Job among the candidates. A restored Job selects
// pods by its new UID, so it would disown this one and start another.
func (p *planner) comesWithJob(e *query.Entry) bool {
	return e.Resource.Kind == "Pod" && slices.ContainsFunc(model.Owners(e.Object.Fields), func(ref any) bool {
		job := p.byKey[p.Prefix+"jobs/"+e.Namespace+"/"+nested.String(ref, "name")]
		return job != nil && job.uid == nested.String(ref, "uid") && nested.Get[bool](ref, "controller")
	})
}
