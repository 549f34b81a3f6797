package decide

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/manifest"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// AdmissionGroup has the webhooks and policies, which apply to all objects but themselves.
const AdmissionGroup = "admissionregistration.k8s.io"

// Phase orders the steps.
type Phase int

// The phases.
const (
	admitting  Phase = iota
	retaining        // before any controller has something to react to
	unblocking       // objects that could refuse or override the other steps
	preparing        // what workloads read when they start
	Recreating
	reverting
	deleting
	destroying // namespaces and definitions take other objects along
)

// Phase returns the phase of a step.
func (s *Step) Phase() Phase {
	switch {
	case s.Action == Recreate, s.Action == Complete:
		return Recreating
	case s.Action == Retain:
		return retaining
	case s.Resource.Group == AdmissionGroup:
		return admitting
	case s.follows != nil:
		return s.follows.Phase()
	case len(s.After) > 0:
		return reverting
	case s.Action == Delete && s.holdsData():
		return destroying
	case s.Is("HorizontalPodAutoscaler"), len(refusalSigns(&s.Object, s.Now.Fields)) > 0:
		return unblocking
	case s.Action == Delete && s.Is("Service", "Ingress"): // it may hold the port or host of its predecessor
		return unblocking
	case s.Action == Delete:
		return deleting
	case manifest.Compare(s.Resource, object.Resource{Name: "services"}) <= 0:
		return preparing
	}
	return reverting
}

// Gate is a webhook, policy or quota that the plan removes or repairs. Until then, its refusals say nothing about a step.
type Gate struct {
	Title string
	// Backend has the steps of which one at least must start a webhook's server. It is empty if only a setting changes.
	Backend []*Step

	signs []string
}

// remedy is advice for a refusal that the plan cannot fix.
type remedy struct {
	signs []string
	Advice
}

// GatesOf returns the gates that may have caused a refusal. The API server names them only in its message.
func (p *Plan) GatesOf(refusal error) []*Gate {
	return slices.DeleteFunc(slices.Clone(p.gates), func(g *Gate) bool { return !mentions(refusal, g.signs) })
}

// AdviseOn adds the advice for a refusal, if there is any.
func (p *Plan) AdviseOn(refusal error) {
	for _, r := range p.remedies {
		if mentions(refusal, r.signs) {
			p.Advise(r.Advice)
		}
	}
}

func mentions(refusal error, signs []string) bool {
	return slices.ContainsFunc(signs, func(sign string) bool { return strings.Contains(refusal.Error(), sign) })
}

// policyResource matches the custom resources of policy engines, such as Kyverno and Gatekeeper.
var policyResource = regexp.MustCompile(`policies\.|\.constraints\.`)

// refusalSigns returns the texts of which a refusal has one if this object is its cause.
func refusalSigns(o *Object, fields map[string]any) (signs []string) {
	switch {
	case o.Is("ValidatingWebhookConfiguration", "MutatingWebhookConfiguration"):
		for _, webhook := range nested.List(fields, "webhooks") {
			signs = append(signs, fmt.Sprintf("webhook %q", nested.String(webhook, "name")))
		}
	case o.Resource.Group == AdmissionGroup:
		return []string{"'" + o.Name + "'"}
	case o.Is("ResourceQuota"):
		return []string{"quota: " + o.Name}
	case o.Is("LimitRange"):
		return []string{" usage per ", " ratio per "}
	case o.Is("Namespace") && model.Mark(fields, "pod-security.kubernetes.io/enforce") != "":
		return []string{"violates PodSecurity"}
	case o.custom() && policyResource.MatchString(o.resourceName()):
		return []string{o.Name}
	}
	return signs
}

// order sorts the steps, and marks those that open a gate.
func (d *decider) order() {
	slices.SortStableFunc(d.plan.Steps, func(a, b *Step) int { return cmp.Compare(a.Phase(), b.Phase()) })
	for _, s := range slices.Clone(d.plan.Steps) {
		if s.follows != nil { // until both are back, the controller works on a new key
			d.plan.Steps = slices.DeleteFunc(d.plan.Steps, func(other *Step) bool { return other == s })
			d.plan.Steps = slices.Insert(d.plan.Steps, slices.Index(d.plan.Steps, s.follows)+1, s)
			s.follows.Next = s
		}
	}
	settings := make(map[string]map[string]any) // as they will be, by key
	for _, o := range d.Live {
		if o.Resource.Group == AdmissionGroup {
			settings[o.Key] = o.Fields
			d.addRemedies(o)
		}
	}
	for _, s := range d.plan.Steps {
		settings[s.Key] = s.Then.Fields
	}
	homes := make(map[string]bool)
	for _, setting := range settings {
		for _, webhook := range nested.List(setting, "webhooks") {
			homes[nested.String(webhook, "clientConfig", "service", "namespace")] = true
		}
	}
	for namespace := range homes {
		d.addBackend(namespace)
	}
	for _, s := range d.plan.Steps {
		if signs := refusalSigns(&s.Object, s.Now.Fields); len(signs) > 0 && s.Phase() < preparing {
			s.First = true
			d.plan.gates = append(d.plan.gates, &Gate{Title: s.Title, signs: signs})
		}
	}
}

// addBackend adds a gate if the plan may repair the webhooks that are served from a namespace.
func (d *decider) addBackend(namespace string) {
	var workloads, others []*Step
	for _, s := range d.plan.Steps {
		switch {
		case s.Namespace != namespace, s.Routine, !s.restores():
		case s.IsWorkload():
			workloads = append(workloads, s)
		case s.Is("Service", "Endpoints", "EndpointSlice", "Secret", "NetworkPolicy"):
			others = append(others, s)
		}
	}
	if len(workloads) == 0 {
		workloads = others
	}
	if len(workloads) == 0 {
		return
	}
	d.plan.gates = append(d.plan.gates, &Gate{"the webhook in the namespace " + namespace, workloads, []string{"." + namespace + ".svc:"}})
	for _, s := range d.plan.Steps {
		needed := s.Namespace == namespace && !s.custom() && !s.Is("ResourceQuota") // the server may also need these:
		needed = needed || s.Is("Namespace", "CustomResourceDefinition", "ClusterRole", "ClusterRoleBinding", "PriorityClass", "PersistentVolume")
		needed = needed || s.Action == Recreate && s.irreplaceable() // the webhook's server may be a controller that would replace it
		s.First = s.First || needed && s.restores()
	}
}

// restores reports whether a step can help a server to run.
func (s *Step) restores() bool { return s.Action != Delete || s.Is("NetworkPolicy") }

// addRemedies adds the advice for the refusals of an admission setting.
func (d *decider) addRemedies(o *Live) {
	add := func(a Advice, signs ...string) {
		a.Again = true
		d.plan.remedies = append(d.plan.remedies, remedy{signs, a})
	}
	if o.Revision > d.Revision && !d.selects(o.Key) {
		add(Advice{Why: "Take back the admission settings that refuse steps", Commands: []Command{o.undo("")}}, refusalSigns(&o.Object, o.Fields)...)
	}
	if o.Created > d.Revision {
		return
	}
	for _, webhook := range nested.List(o.Fields, "webhooks") {
		unreachable := fmt.Sprintf("failed calling webhook %q", nested.String(webhook, "name"))
		if home := nested.String(webhook, "clientConfig", "service", "namespace"); home != "" && cmp.Or(d.Namespace, home) != home {
			add(Advice{Why: "If the incident has broken the webhook, take back its namespace", Commands: []Command{{Namespace: home}}}, unreachable)
			continue
		}
		add(Advice{
			Why:      "If the webhook cannot start, remove it until the undo is done; it checks nothing meanwhile",
			Commands: []Command{o.kubectl("delete")}, Afterwards: []Command{o.undoAdvised()},
		}, unreachable)
	}
}
