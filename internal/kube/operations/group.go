package operations

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/kube/audit"
	"github.com/keelson-io/keelson/internal/kube/helm"
	"github.com/keelson-io/keelson/internal/kube/writers"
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
}

// Has reports whether the operation has made the write at a revision.
func (op *Operation) Has(revision int64) bool {
	_, found := slices.BinarySearchFunc(op.Writes, revision, func(w *Write, revision int64) int { return cmp.Compare(w.Revision, revision) })
	return found
}

// Wrote reports whether the operation has written a key.
func (op *Operation) Wrote(key string) bool { return op.edited[key] }

// actor tells simultaneous commands apart.
type actor struct {
	user    audit.User
	manager string // empty if it is unknown
	deletes bool   // only without a manager
}

func actorOf(w *Write) actor {
	a := actor{user: w.User, manager: strings.Join(w.By, ",")}
	switch {
	case slices.ContainsFunc(w.By, func(name string) bool { return strings.HasPrefix(name, "keelson-") }):
		a.manager = "keelson" // an undo has several managers
	case a.manager == "Helm", w.isRecord() && w.Problem != "": // its name in records, which may be encrypted
		a.manager = "helm"
	case a.manager == "":
		a.deletes = w.Event() == writers.Deleted
	}
	return a
}

type grouper struct {
	all      []*Operation
	latest   map[actor]*Operation
	releases map[helm.Release]*Operation
	deleting map[string]*Operation // by the identities of the objects that it has deleted
}

// group assigns each write to the first of these that applies:
//
//  1. the operation that has deleted its object, or that object's owner, namespace or definition
//  2. the run of Helm that is at work on its release
//  3. the command of the same user and program that has just written
//  4. a new operation
func group(writes []*Write) []*Operation {
	g := &grouper{latest: make(map[actor]*Operation), releases: make(map[helm.Release]*Operation), deleting: make(map[string]*Operation)}
	for _, w := range writes {
		op := g.deletionOf(w)
		if op == nil {
			op = g.commandOf(w)
			op.last = w
		}
		op.Writes = append(op.Writes, w)
		op.edited[w.Key()] = true
		for _, id := range w.identities() {
			switch w.Event() {
			case writers.Deleted:
				g.deleting[id] = op
			case writers.Created:
				delete(g.deleting, id)
			case writers.Changed:
			}
		}
	}
	return g.all
}

// identities returns the names by which the object's later versions, dependents and contents refer to it.
func (w *Write) identities() []string {
	ids := []string{w.Key(), cmp.Or(w.Ties.UID, w.Key())}
	if w.isContainer() {
		ids = append(ids, w.resource.Kind+"/"+w.name)
	}
	return ids
}

const (
	namespaceKind  = "Namespace"
	definitionKind = "CustomResourceDefinition"
)

func (w *Write) isContainer() bool {
	return w.resource.Kind == namespaceKind || w.resource.Kind == definitionKind
}

func (w *Write) isRecord() bool { return w.record != helm.Release{} }

func (g *grouper) deletionOf(w *Write) *Operation {
	var causes []string
	if w.Ties.Terminating {
		causes = []string{w.Key()}
	}
	if w.Event() == writers.Deleted {
		causes = slices.Concat(causes, w.Ties.Owners, []string{namespaceKind + "/" + w.Namespace, definitionKind + "/" + w.resource.Name + "." + w.resource.Group})
	}
	for _, id := range causes {
		if op := g.deleting[id]; op != nil && op.canLastUntil(w) {
			return op
		}
	}
	return nil
}

func (op *Operation) canLastUntil(w *Write) bool {
	began := op.Writes[0].at
	return began.IsZero() || w.at.Sub(began) <= maxDuration
}

// precedes reports whether a write follows the command's last one without a pause. op may be nil.
func (op *Operation) precedes(w *Write) bool {
	switch {
	case op == nil:
		return false
	case w.at.IsZero() || op.last.at.IsZero():
		return w.Revision-op.last.Revision <= maxDistance
	}
	return w.at.Sub(op.last.at).Abs() <= maxPause && op.canLastUntil(w)
}

func (g *grouper) commandOf(w *Write) *Operation {
	if op := g.helmRunOf(w); op != nil {
		return op
	}
	a := actorOf(w)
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
		if op := g.latest[other]; op.precedes(w) && !op.repeats(w) {
			return op
		}
	}
	g.latest[a] = g.begin(a)
	return g.latest[a]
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

// helmRunOf follows the status of a release's records. If they are encrypted, Helm counts as any other program.
func (g *grouper) helmRunOf(w *Write) *Operation {
	if w.isRecord() {
		return g.helmRunOfRecord(w)
	}
	for _, op := range slices.Backward(g.all) {
		if w.Ties.Release == (helm.Release{}) && !w.Ties.Hook || !op.canLastUntil(w) {
			break
		}
		belongs := op.release == w.Ties.Release || w.Ties.Hook && (w.Namespace == "" || w.Namespace == op.release.Namespace)
		if belongs && g.releases[op.release] == op && op.atWork() && op.mayHaveMade(w) {
			return op
		}
	}
	return nil
}

func (g *grouper) helmRunOfRecord(w *Write) *Operation {
	op, deleted := g.releases[w.record], w.Event() == writers.Deleted
	continues := op != nil && op.canLastUntil(w) && op.mayHaveMade(w)
	sameRecord := continues && op.atWork() && op.record.Key() == w.Key()
	switch {
	case !deleted && w.Ties.Status.InProgress() && (!sameRecord || w.Ties.Status != op.action):
		op = g.beginHelmRun(w)
	case !continues, deleted && op.action != helm.Uninstalling:
		return nil
	case sameRecord:
		op.record = w
	case !op.atWork() && !op.precedes(w):
		return nil
	}
	return op
}

// beginHelmRun adopts what Helm does before it writes the record: it creates the namespace and definitions, or deletes old records.
func (g *grouper) beginHelmRun(w *Write) *Operation {
	var op *Operation
	a := actorOf(w)
	unrelated := func(earlier *Write) bool {
		return (!earlier.isContainer() || earlier.Event() != writers.Created) && (earlier.record != w.record || earlier.Event() != writers.Deleted)
	}
	for _, other := range []actor{a, {user: a.user, deletes: true}} {
		if earlier := g.latest[other]; earlier.precedes(w) && !slices.ContainsFunc(earlier.Writes, unrelated) {
			op = earlier
			delete(g.latest, other)
			break
		}
	}
	if op == nil {
		op = g.begin(a)
	}
	op.actor, op.release, op.action, op.record = a, w.record, w.Ties.Status, w
	g.releases[w.record] = op
	return op
}

func (op *Operation) atWork() bool {
	return op.record.Ties.Status.InProgress() && op.record.Event() != writers.Deleted
}

// mayHaveMade is false for the edits that people make while Helm waits for a rollout.
func (op *Operation) mayHaveMade(w *Write) bool {
	a, nobody := actorOf(w), audit.User{}
	if a.user != op.actor.user && a.user != nobody && op.actor.user != nobody {
		return false
	}
	if a.manager == "" {
		return w.isRecord() || w.Ties.Hook || op.action == helm.Uninstalling || op.precedes(w)
	}
	return a.manager == op.actor.manager || strings.Contains(a.manager, "helm")
}
