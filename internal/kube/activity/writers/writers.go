// Package writers answers "who did this?" for undo, the summary and the web UI: a person or
// pipeline, a controller, or a program that could be either.
//
// Kubernetes records only the name of a writer's field manager. Evidence has what the store shows
// of each writer's behavior, and Evidence.Judge is a pure function of that and of the object.
//
// Invariant: a name that is on no list is trusted only with ordinary objects.
//
// The first rule that fits a writer decides:
//
//  1. A known tool counts as a person, even on a node or in an operator's Secret.
//  2. A controller writes any status, holds a Lease, is named like a controller, or keeps rewriting one object.
//     Undo also counts a writer that has only reacted to a change which stays.
//  3. The writer of a node, an owned object, or a custom resource without a tool's marks is doubtful.
//  4. Any other writer is a pipeline.
//
// The deletion of a claim, volume, Secret, namespace or CRD is never routine, except for a pod's ephemeral claim.
package writers

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/gitops"
)

// Role is the kind of a writer.
type Role int

// The roles, by increasing caution.
const (
	Person   Role = iota // or a pipeline
	Doubtful             // it may be a controller
	Controller
)

// Basis is the evidence for a role.
type Basis int

// The bases, grouped by role.
const (
	Tool          Basis = iota // its name is that of a tool
	Deploys                    // it has marked the object as a tool does
	NoSign                     // of a controller, and the object is ordinary
	Irreplaceable              // no controller can make up for the deletion

	Unusual // no sign of a controller, but controllers keep their state in such objects

	Named        // like a controller
	WritesStatus // of any object
	HoldsLease
	Rewrites // one object, again and again
	Reacts   // to a change of another object, which stays
	Owned    // the object belongs to a controller
	Turnover // Kubernetes replaces the object routinely
)

// Verdict says who has made a change.
type Verdict struct {
	Writer string // empty if the object alone decides
	Basis  Basis
	Where  string // the object that shows the writer's behavior, if that is the basis
}

// Role returns the role that follows from the basis.
func (v Verdict) Role() Role {
	switch {
	case v.Basis < Unusual:
		return Person
	case v.Basis == Unusual:
		return Doubtful
	}
	return Controller
}

// Event is what has happened to an object.
type Event int

// The events.
const (
	Changed Event = iota
	Created
	Deleted // or its deletion began
)

// VolumeGuard is the field manager with which undo retains volumes. It counts as a controller, so that no undo takes that back.
const VolumeGuard = "keelson-retain"

var (
	// tools write what people have decided, even if they behave like controllers.
	tools = regexp.MustCompile(`(?i)^(kubectl.*|keelson-.*|helm|oc|k9s|headlamp|mozilla|kapp|tanka|werf|hashicorp|terraform.*|pulumi.*` +
		`|argocd(-controller|-application-controller|-server)?|flux|(helm|kustomize)-controller|fleetagent|deploy@.*)$`)
	controllers = regexp.MustCompile(`^(kube-apiserver|kube-scheduler|kubelet|kubelite|k3s|rke2|manager|cainjector|kyverno|keda|cilium-agent)$` +
		`|^[Rr]eloader$` +
		`|^(cert-manager|api-priority-and-fairness|k3s-supervisor|rke2-supervisor|csi)\b|\b(controller|operator|autoscaler|provisioner)\b`)
)

// Writer judges one field manager of an object.
func (e *Evidence) Writer(name string, s *Subject) Verdict {
	v, known := e.known(name)
	switch {
	case name == "k0s" && slices.Contains(s.deployers, name): // its controllers have the same name
		return Verdict{Writer: name, Basis: Deploys}
	case known:
		return v
	case slices.Contains(s.statusWriters, name):
		return Verdict{name, WritesStatus, s.Title}
	case e.reactions[reaction{s.Key, name}] != "":
		return Verdict{name, Reacts, e.reactions[reaction{s.Key, name}]}
	case s.owned, s.runtime: // an operator may copy the marks of its resource
		return Verdict{Writer: name, Basis: Unusual}
	case slices.Contains(s.deployers, name):
		return Verdict{Writer: name, Basis: Deploys}
	case s.custom:
		return Verdict{Writer: name, Basis: Unusual}
	}
	return Verdict{Writer: name, Basis: NoSign}
}

// Judge judges an event with the writers that were recorded for it. Kubernetes records none for
// a deletion or the removal of a field, so the object and its managers then decide.
func (e *Evidence) Judge(s *Subject, event Event, by []string) Verdict {
	isController := func(name string) bool { return e.Writer(name, s).Role() == Controller }
	switch {
	case len(by) > 0:
		return e.anyPerson(by, s)
	case s.Turnover:
		return Verdict{Basis: Turnover}
	case event == Deleted && s.irreplaceable:
		return Verdict{Basis: Irreplaceable}
	case s.runtime: // a node, which both people and controllers remove
		return Verdict{Basis: Unusual}
	case s.owned, slices.ContainsFunc(s.adopters, isController):
		return Verdict{Basis: Owned}
	case len(s.Managers) > 0:
		return e.anyPerson(s.Managers, s)
	case event == Created && strings.Contains(s.Key, "/serviceaccounts/kube-system/"): // each of Kubernetes' controllers creates one
		return Verdict{Basis: Owned}
	case event != Changed:
		return Verdict{Basis: NoSign}
	case e.rewritten[s.Key]:
		return Verdict{Basis: Rewrites, Where: s.Title}
	case s.custom:
		return Verdict{Basis: Unusual}
	}
	return Verdict{Basis: NoSign}
}

// anyPerson returns the verdict on the writer that is most likely a person.
func (e *Evidence) anyPerson(names []string, s *Subject) Verdict {
	verdicts := make([]Verdict, len(names))
	for i, name := range names {
		verdicts[i] = e.Writer(name, s)
	}
	return slices.MinFunc(verdicts, func(a, b Verdict) int { return cmp.Compare(a.Basis, b.Basis) })
}

// editors are the tools in which people type values. A script can use them too.
var editors = regexp.MustCompile(`(?i)^(kubectl.*|oc|k9s|headlamp|mozilla|argocd-server)$`)

// IsTool reports whether a writer is a known tool of people and pipelines.
func IsTool(name string) bool { return tools.MatchString(name) }

// IsEditor reports whether people edit objects by hand with a writer.
func IsEditor(name string) bool { return editors.MatchString(name) }

// Copies reports whether a writer takes its values from a chart, a repository or the history, which still has them.
func (s *Subject) Copies(name string) bool {
	embedsHelm := tools.MatchString(name) && !IsEditor(name) // as Terraform does; an unknown program may only have copied the marks
	if slices.Contains(s.trackers, name) && (embedsHelm || name == "k0s" || strings.Contains(name, "helm")) {
		return true
	}
	return Names{"helm", "kapp", "tanka", "werf"}.Match(name) || IsOwn(name) || gitops.IsApplier(name)
}

// IsOwn reports whether a writer is a command of keelson.
func IsOwn(name string) bool { return strings.HasPrefix(name, "keelson-") }

// IsFamiliar reports whether a writer is a known tool, or a part of Kubernetes.
func IsFamiliar(name string) bool {
	return tools.MatchString(name) || slices.Contains(controlPlanes, name) || name == "kube-scheduler"
}
