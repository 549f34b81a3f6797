// Package undelete decides how to restore deleted Kubernetes objects, or past versions of them.
// It never writes to the store. New makes a Plan in four steps:
//
//  1. Select a version of each requested object (selection.go), with the contents of namespaces
//     and definitions (contents.go) and what went with it (dependents.go).
//  2. Index the related objects, such as the volumes of claims (related.go).
//  3. Order the candidates (order.go).
//  4. Make the manifest of each, or leave it out (manifest.go), for kubectl or for Plan.Apply. Suspend a sync
//     whose repository has moved on (syncs.go).
//
// Invariant: only index.go decodes the history for a plan, and it decodes the versions of a key at most once.
// A new rule adds a fact to the index, or a row to related.go, but no scan.
//
// # Limits besides those in docs/undelete.md
//
//   - A second run from a backup can repeat a Job or re-add an owner. A namespace lacks an unreadable object that it
//     owned in another namespace.
//   - A StatefulSet or DaemonSet that was deleted during a rollout uses the newest template for all pods. A paused
//     Deployment with gang scheduling gets a second Workload.
//   - Old UIDs in labels are not updated, a Node loses extended resources that were advertised by hand, and a pod keeps
//     its last labels for matchLabelKeys and topology. A removed API version is converted only if its fields match.
//   - The API server refuses JSON above 3 MiB, ports that share a nodePort, and an Ingress with two different classes.
//     Creating a custom resource with a field "items" may have an unknown outcome.
//   - With kubectl, a token Secret may need a second run, and a newer default class can keep a claim from its volume.
package undelete

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/apply"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/manifest"
	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/kube/query"
)

var escape = printable.Line

// Request says what to restore, and how.
type Request struct {
	Targets    query.Targets
	All        bool      // the targets are all objects of the store's namespace, or of the cluster
	Revision   int64     // restore the state at this revision; 0: restore what was deleted
	Since      time.Time // leave out objects of a type that were deleted earlier
	Include    []string  // overrides reasons to leave objects out; see Includable
	NoContents bool      // restore namespaces and definitions without the objects in them
	Apply      bool      // plan for Plan.Apply, not for kubectl: nothing is masked, and existing objects may be completed
	Running    bool      // suspend no sync
	JSON       bool      // the manifests are JSON, not YAML
	Hint       string    // ends the error if nothing is found

	Chosen   []*past.Version // with Revision and in place of Targets: exactly what to restore
	Changing []string        // with Chosen, the keys of the existing objects that are taken back as well
}

func (r *Request) pastVersion() bool { return r.Revision != 0 }

// Plan has the objects to restore, in the order in which they must be created.
type Plan struct {
	Manifests []Manifest      // without Request.Apply
	Objects   []*apply.Object // with it

	Skipped    map[Reason]map[string][]string // the titles of the objects that are left out, by kind
	Warnings   []string
	Lost       []string // with Request.Apply, the Secrets and claims that cannot return, and why
	Suspended  []Suspension
	Empty      error  // why there is nothing to restore, if that is a failure
	Incomplete error  // names the objects that were requested, but have no manifest
	Truncated  bool   // a warning says that older versions are missing
	Cluster    string // with Request.Apply, the UID of kube-system in the store, if it can be read

	unreadable            []*apply.Object           // those that are not among Objects
	secrets               map[string]map[string]any // by title, the data that Apply must not report
	ifCreated, ifExisting string                    // advice for after Apply
}

// planner makes one Plan.
type planner struct {
	*query.Store
	Request
	plan  Plan
	maker manifest.Maker

	index       map[string]history // by key
	candidates  []*candidate
	byKey       map[string]*candidate
	owners      map[string]*candidate    // by their IDs, those whose dependents were collected
	definitions map[string]object.Object // by key
	inputs      map[gitops.Link]input    // the sources and parents of syncs

	unreadable []string
	doubted    bool              // a warning names unreadable objects that may be dependents
	keyAdvice  string            // the query.DecryptAdvice for any of them
	refused    []string          // named objects that are left out
	replaces   []object.Resource // of the objects that this run may create, and for which a warning advises a different restore
	lost       int               // number of deleted objects whose versions are compacted
	undated    int               // number of deletions that Since cannot judge
}

// New makes a plan, which stays valid after the store is closed. It fails if the request selects nothing at all.
func New(ctx context.Context, store *query.Store, r Request) (*Plan, error) {
	p := &planner{
		Store: store, Request: r, plan: Plan{Skipped: make(map[Reason]map[string][]string)},
		index: make(map[string]history), byKey: make(map[string]*candidate),
		owners: make(map[string]*candidate), definitions: make(map[string]object.Object), inputs: make(map[gitops.Link]input),
	}
	if err := p.selectCandidates(ctx); err != nil {
		return nil, err
	}
	if err := p.indexRelated(ctx); err != nil {
		return nil, err
	}
	p.order()
	var limits []string
	var err error
	if r.Apply {
		p.planApply(ctx)
	} else if limits, err = p.planKubectl(ctx); err != nil {
		return nil, err
	}
	p.plan.Warnings, p.plan.Incomplete = slices.Concat(limits, p.totals(), p.plan.Warnings), p.incomplete()
	plan := p.plan // a copy, so that the index can be freed
	switch {
	case len(plan.Manifests)+len(plan.Objects)+len(plan.unreadable) > 0:
	case plan.Skipped[existsAgain] != nil && plan.Skipped[notGoneYet] != nil:
		plan.Empty = errors.New("some objects are still being deleted; run the command again when they are gone")
	case plan.Skipped[existsAgain] != nil:
		plan.Empty = errors.New("the deleted objects exist again; for a past version use --revision or --at (keelson log lists them)")
	case p.lost > 0:
		plan.Empty = errors.New("nothing to restore, because the deleted objects are compacted")
	case len(plan.Skipped)+len(p.unreadable) == 0:
		return nil, p.nothingFound()
	}
	return &plan, nil
}

func (p *planner) warnf(format string, args ...any) {
	p.plan.Warnings = append(p.plan.Warnings, fmt.Sprintf(format, args...))
}

// totals returns the warnings that count objects.
func (p *planner) totals() (warnings []string) {
	if p.lost > 0 {
		warnings = append(warnings, fmt.Sprintf("the versions of %s are compacted; %s",
			query.Count(p.lost, "more deleted object", "more deleted objects"), p.OlderAdvice("them")))
	}
	if p.undated > 0 {
		warnings = append(warnings, fmt.Sprintf("--since does not apply to %s, because the time of deletion is unknown",
			query.Count(p.undated, "object", "objects")))
	}
	if text := p.UnknownFields("left out"); text != "" {
		warnings = append(warnings, text)
	}
	return warnings
}
