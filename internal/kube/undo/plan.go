// Package undo returns live Kubernetes objects to an earlier state.
//
// New makes a Plan from the store alone:
//
//  1. Find the objects that differ from that state (changes.go, helm.go), and who changed them (writers.go).
//  2. Decide what to do with each (decide.go). Deleted objects go to package undelete (recreate.go).
//  3. Work out what a reverted object looks like (revert.go), without the fields of controllers
//     (ownership.go) or those that protect data (data.go).
//
// Plan.Check and Plan.Apply then send it to an API server (apply.go).
//
// Invariant: a run keeps no state outside the cluster. A new plan for the same revision has exactly
// the steps that an interrupted run has left.
package undo

import (
	"cmp"
	"context"
	"slices"

	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/internal/kube/undelete"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/past/manifest"
	"github.com/keelson-io/keelson/pkg/printable"
)

// Request says what to take back.
type Request struct {
	Targets  objects.Targets // empty: the store's namespace with its Helm releases, or all namespaces
	Revision int64
	By       objects.Writers // empty: all
	Include  []Reason
}

// Reason says why something is left as it is.
type Reason string

// The reasons. Request.Include can override those in Overridable.
const (
	Data         Reason = "data"
	Finalizers   Reason = "finalizers"
	Jobs         Reason = "jobs"
	Controlled   Reason = "controlled"
	Unattributed Reason = "unattributed"
	Owners       Reason = "owners"
)

// Overridable lists the values of Request.Include.
var Overridable = []Reason{Data, Finalizers, Jobs, Controlled}

func (r *Request) includes(reason Reason) bool { return slices.Contains(r.Include, reason) }

// Action is what a step does.
type Action string

// The actions.
const (
	Revert   Action = "revert"
	Recreate Action = "recreate"
	Complete Action = "complete" // what an interrupted run has recreated
	Delete   Action = "delete"
)

// Step changes one object. Its exported fields are safe to print.
type Step struct {
	Action Action
	Title  string
	Diff   []string
	Notes  []string

	*difference // nil if package undelete does the work
}

// Plan has the steps in their order. Its exported fields are safe to print.
type Plan struct {
	Newest   int64 // the revision that it starts from
	Steps    []*Step
	Left     map[Reason][]string
	Problems []string // why the steps do not lead to the requested state
	Warnings []string

	request    Request
	refused    int              // the Problems that have no step
	deleted    *undelete.Plan   // nil if there is nothing to recreate
	namespaces []*objects.Entry // they identify the cluster
}

// planner makes one Plan.
type planner struct {
	*objects.Store
	Request
	plan Plan

	selected differences
	kept     []*difference          // to protect data
	around   map[string]differences // all differences by namespace; "" is the cluster
	graphs   map[string]*graph      // likewise
}

// New makes a plan, which stays valid after the store is closed. The store must have the cluster's current state.
func New(ctx context.Context, store *objects.Store, r Request) (*Plan, error) {
	p := &planner{Store: store, Request: r, around: make(map[string]differences), graphs: make(map[string]*graph)}
	p.plan = Plan{Left: make(map[Reason][]string), request: r}
	p.plan.Newest, _ = store.Revisions()
	for _, stage := range []func(context.Context) error{
		p.selectChanges, p.checkReleases, p.selectReleases,
		p.findAutoscalers, p.decideAll, p.keepDependencies, p.planRecreation, p.warnOfReleases, p.identifyCluster,
	} {
		if err := stage(ctx); err != nil {
			return nil, err
		}
	}
	slices.SortStableFunc(p.plan.Steps, func(a, b *Step) int { return cmp.Compare(a.phase(), b.phase()) })
	return new(p.plan), nil
}

// The phases of a plan.
const (
	unblocking = iota // objects that could refuse or override the other steps
	preparing         // what workloads read when they start
	recreating
	reverting
	deleting
	destroying // namespaces and definitions take other objects along
)

var gatekeepers = []string{"HorizontalPodAutoscaler", "ResourceQuota", "LimitRange"}

func (s *Step) phase() int {
	if s.difference == nil {
		return recreating
	}
	switch r := s.Resource; {
	case slices.Contains(gatekeepers, r.Kind), r.Group == "admissionregistration.k8s.io":
		return unblocking
	case s.Action == Delete && (r.Kind == "Service" || r.Kind == "Ingress"): // it may hold the port or host of its predecessor
		return unblocking
	case s.Action == Delete && holdsData(r):
		return destroying
	case s.Action == Delete:
		return deleting
	case manifest.Compare(r, object.Resource{Name: "services"}) <= 0:
		return preparing
	}
	return reverting
}

func (p *planner) leave(reason Reason, d *difference, what string) {
	p.plan.Left[reason] = append(p.plan.Left[reason], d.title()+": "+printable.Line(what))
}

func (p *planner) refuse(d *difference, why string) {
	p.plan.refused++
	p.plan.Problems = append(p.plan.Problems, d.title()+": "+printable.Line(why))
}

// identifyCluster reads kube-system, and a namespace for users who may not see that one.
func (p *planner) identifyCluster(ctx context.Context) error {
	s := past.In(past.Key(p.Prefix+"namespaces/kube-system"), past.Key(p.Prefix+"namespaces/"+p.Namespace))
	return p.Live(ctx, s, 0, func(v *past.Version) error {
		if e := p.Peek(v); e.Err == nil {
			p.plan.namespaces = append(p.plan.namespaces, e)
		}
		return nil
	})
}

// Within reports whether a newer plan still has all steps of p. An object may have come to own a claim, for example.
func (p *Plan) Within(newer *Plan) bool {
	actions := make(map[string]Action)
	for _, s := range newer.Steps {
		actions[s.Title] = s.Action
	}
	return !slices.ContainsFunc(p.Steps, func(s *Step) bool { return s.Action != Complete && actions[s.Title] != s.Action })
}
