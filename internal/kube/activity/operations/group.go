package operations

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/kube/activity/audit"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/cascade"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/helm"
	"github.com/keelson-io/keelson/internal/kube/model"
)

const (
	// maxPause is the longest pause between two writes of a command. maxDistance takes its place, in revisions, if a time is unknown.
	maxPause    = 2 * time.Second
	maxDistance = 20
	// maxDuration is how long Helm or a deletion may take.
	maxDuration = 30 * time.Minute
)

// Operation is the work of one command.
type Operation struct {
	Writes []*Write // in order

	actor  actor
	last   *Write          // of the command itself, not of a deletion that it has set off
	edited map[string]bool // keys

	// For Helm:
	release helm.Release
	action  helm.Status // with which it began
	record  *Write      // the latest write to the record that had that status

	run *run // if it is a sync
}

// Has reports whether the operation has made the write at a revision.
func (op *Operation) Has(revision int64) bool {
	_, found := slices.BinarySearchFunc(op.Writes, revision, func(w *Write, revision int64) int { return cmp.Compare(w.Revision, revision) })
	return found
}

// Wrote reports whether the operation has written a key.
func (op *Operation) Wrote(key string) bool { return op.edited[key] }

// Undoable reports whether undo is likely to take back a write of the operation. It leaves the objects that Kubernetes
// replaces routinely, and new ones that hold data.
func (op *Operation) Undoable() bool {
	return slices.ContainsFunc(op.Writes, func(w *Write) bool {
		kind := model.KindOf(w.resource.Group, w.resource.Name, w.resource.Kind)
		routine := w.IsTurnover() || writers.IsTurnover(w.resource, nil)
		newData := w.Event() == writers.Created && (kind.HoldsData || kind.Runtime)
		return w.resource.Name != "" && !routine && !newData
	})
}

// Namespace returns the one namespace that has the operation's release or all its objects, or "".
func (op *Operation) Namespace() string {
	var names []string
	for _, w := range op.Writes {
		if w.resource.Kind == namespaceKind {
			names = append(names, w.name)
		} else if w.Ties.Release != op.release || op.record == nil {
			names = append(names, w.Namespace)
		}
	}
	if names = slices.Compact(names); len(names) == 1 {
		return names[0]
	}
	return ""
}

// actor tells simultaneous commands apart.
type actor struct {
	user    audit.User
	manager string // empty if it is unknown
	deletes bool   // only without a manager
}

func actorOf(w *Write) actor {
	a := actor{user: w.User, manager: strings.Join(w.By, ",")}
	switch {
	case slices.ContainsFunc(w.By, writers.IsOwn):
		a.manager = "keelson" // an undo has several managers
	case a.manager == "Helm", w.isRecord() && w.Ties.Encrypted: // its name in records, which may be encrypted
		a.manager = "helm"
	case a.manager == "":
		a.deletes = w.Event() == writers.Deleted
	}
	return a
}

type grouper struct {
	all      []*Operation
	previous *Operation // of the last write
	latest   map[actor]*Operation
	releases map[helm.Release]*Operation
	deleting map[string]*Operation // by the keys of the objects that it has deleted
	runs     map[gitops.Link]*run  // the latest of each sync
	written  map[string]*Operation // the latest that has written an ApplicationSet, by its UID

	roots    map[*cascade.Node]*cascade.Node
	cascades map[*cascade.Node]*Operation // by root
}

// group assigns each write to the first of these that applies:
//
//  1. the operation that has deleted its object, or one that it went with; see package cascade
//  2. the run of the sync that tracks its object
//  3. the run of Helm that is at work on its release
//  4. the command of the same user and program that has just written
//  5. a new operation
func group(writes []*Write, roots map[*cascade.Node]*cascade.Node) []*Operation {
	g := &grouper{latest: make(map[actor]*Operation), releases: make(map[helm.Release]*Operation), deleting: make(map[string]*Operation)}
	g.runs, g.written = make(map[gitops.Link]*run), make(map[string]*Operation)
	g.roots, g.cascades = roots, make(map[*cascade.Node]*Operation)
	linkCleanups(writes)
	for _, w := range writes {
		g.followSync(w)
		if w.onlyExplains() {
			continue
		}
		op := g.deletionOf(w)
		if op == nil {
			op = g.commandOf(w)
			op.last = w
		}
		g.previous = op
		op.Writes = append(op.Writes, w)
		op.edited[w.Key()] = true
		if w.sync.Resource == gitops.ApplicationSets {
			g.written[w.Ties.UID] = op
		}
		if w.deletion != nil {
			g.cascades[roots[w.deletion]] = op
		}
		switch w.Event() {
		case writers.Deleted:
			g.deleting[w.Key()] = op
		case writers.Created:
			delete(g.deleting, w.Key())
		case writers.Changed:
		}
	}
	return g.all
}

const (
	namespaceKind  = "Namespace"
	definitionKind = "CustomResourceDefinition"
)

func (w *Write) isContainer() bool { return model.Builtin(w.resource.Kind).Container }

func (w *Write) isRecord() bool { return w.record != helm.Release{} }

func (g *grouper) deletionOf(w *Write) *Operation {
	op := g.cascades[g.roots[w.deletion]]
	if op == nil || !op.canLastUntil(w) {
		return g.generatorOf(w)
	}
	if op.record != nil && op.record.Key() == w.Key() {
		op.record = w
	}
	return op
}

func (op *Operation) canLastUntil(w *Write) bool {
	began := op.Writes[0].at
	return began.IsZero() || w.at.Sub(began) <= maxDuration
}

// precedes reports whether a write follows the command's last one without a pause. op may be nil.
func (op *Operation) precedes(w *Write) bool {
	return op != nil && w.follows(op.last) && op.canLastUntil(w)
}

func (w *Write) follows(earlier *Write) bool {
	if w.at.IsZero() || earlier.at.IsZero() {
		return w.Revision-earlier.Revision <= maxDistance
	}
	return w.at.Sub(earlier.at).Abs() <= maxPause
}

func (g *grouper) commandOf(w *Write) *Operation {
	if op := g.syncRunOf(w); op != nil {
		return op
	}
	if op := g.helmRunOf(w); op != nil {
		return op
	}
	a := actorOf(w)
	if op := g.deleting[w.Key()]; op != nil && op.isReplacedBy(w) {
		delete(g.latest, op.actor)
		op.actor, g.latest[a] = a, op
		return op
	}
	var candidates []actor
	pruners := slices.Concat(w.Managers(), []string{"keelson"})
	if w.isRecord() {
		pruners = append(pruners, "helm")
	}
	for _, name := range pruners {
		if a.manager == "" && mayPrune(name, w) {
			candidates = append(candidates, actor{user: a.user, manager: name})
		}
	}
	for _, other := range append(candidates, a) {
		if op := g.latest[other]; op.precedes(w) && !op.repeats(w) && !g.interrupted(op, w) {
			return op
		}
	}
	g.latest[a] = g.begin(a)
	return g.latest[a]
}

// interrupted reports whether another command has written in between. Without times, that is the only sign of a pause.
func (g *grouper) interrupted(op *Operation, w *Write) bool {
	return op != g.previous && (w.at.IsZero() || op.last.at.IsZero())
}

// isReplacedBy reports whether a write creates what the operation has just deleted, as kubectl replace --force does.
func (op *Operation) isReplacedBy(w *Write) bool {
	a := actorOf(w)
	sameActor := op.actor == a || op.actor == actor{user: a.user, deletes: true} && a.manager != "keelson"
	return w.Event() == writers.Created && sameActor && op.record == nil && w.follows(op.Writes[len(op.Writes)-1])
}

const kubectlApply = "kubectl-client-side-apply"

// mayPrune reports whether a manager of an object may have removed it, or fields of it, which Kubernetes does not record.
func mayPrune(manager string, w *Write) bool {
	return !strings.HasPrefix(manager, "kubectl-") || manager == kubectlApply && w.Event() == writers.Deleted
}

// repeats reports whether a write must be from another run of kubectl, which writes each object once.
func (op *Operation) repeats(w *Write) bool {
	return strings.HasPrefix(op.actor.manager, "kubectl") && op.edited[w.Key()]
}

func (g *grouper) begin(a actor) *Operation {
	op := &Operation{actor: a, edited: make(map[string]bool)}
	g.all = append(g.all, op)
	return op
}
