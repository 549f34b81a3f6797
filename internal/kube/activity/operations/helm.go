package operations

import (
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/activity/audit"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/helm"
)

// helmRunOf follows the status of a release's records. If they are encrypted, Helm counts as any other program.
func (g *grouper) helmRunOf(w *Write) *Operation {
	if w.isRecord() {
		return g.helmRunOfRecord(w)
	}
	var runs []*Operation
	for release, op := range g.releases {
		belongs := release == w.Ties.Release || w.Ties.Hook && (w.Namespace == "" || w.Namespace == release.Namespace)
		if belongs && op.atWork() && op.canLastUntil(w) && op.mayHaveMade(w) {
			runs = append(runs, op)
		}
	}
	if len(runs) > 1 { // charts name their objects after the release
		runs = slices.DeleteFunc(runs, func(op *Operation) bool { return !strings.HasPrefix(w.name, op.release.Name+"-") })
	}
	if len(runs) != 1 {
		return nil
	}
	return runs[0]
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
