package operations

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/audit"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// run is one run of an Application or a Kustomization. The versions of that object mark its start and its end.
type run struct {
	gitops.Progress
	name  string
	start *Write     // nil if it is unknown
	op    *Operation // nil until it has changed an object
	ended bool
}

// syncAt returns the sync that is stored at a key, or zero.
func syncAt(o *query.Store, key string) gitops.Link {
	if group, _, _ := strings.Cut(strings.TrimPrefix(key, o.Prefix), "/"); !strings.Contains(group, ".") { // spares parsing most keys
		return gitops.Link{}
	}
	e := o.ParseKey(&past.Version{Key: []byte(key)})
	if !gitops.IsSync(e.Group()) {
		return gitops.Link{}
	}
	return gitops.Link{Resource: e.Group(), Namespace: e.Namespace, Name: e.Name}
}

// showsProgress reports whether a write to a sync can explain others. Only Flux marks its runs in the status alone.
func showsProgress(sync gitops.Link, l *query.LogLine) bool {
	return sync.Name != "" && (l.IsEdit() || sync.Resource == gitops.Kustomizations)
}

func isTrigger(resource, path string) bool {
	return slices.ContainsFunc(gitops.Triggers(resource), func(trigger []string) bool {
		name := trigger[len(trigger)-1]
		return strings.HasPrefix(path+".", name+".") || path == "metadata.annotations["+name+"]"
	})
}

// onlyExplains reports whether a write belongs in no row. The deletion of a sync does, whoever made it, for its cascade.
func (w *Write) onlyExplains() bool { return w.Event() != writers.Deleted && (w.routine || w.trigger) }

// aroundRuns returns the routine writes to syncs that can start or end a run which has changed something. Most runs change nothing.
func aroundRuns(writes []*Write) (found []*Write) {
	const toEnd = 4 // a run reports on its health checks first
	previous, wanted := make(map[string]*Write), make(map[string]int)
	for _, w := range writes {
		switch {
		case w.routine && wanted[w.name] > 0:
			wanted[w.name]--
			found = append(found, w)
		case w.routine:
			previous[w.name] = w
		case len(w.Ties.Trackers) > 0:
			name := w.Ties.Trackers[0].Name
			if previous[name] != nil {
				found = append(found, previous[name])
			}
			previous[name], wanted[name] = nil, toEnd
		}
	}
	return found
}

// linkCleanups gives a sync the write with which it removes kubectl's record, just before it adopts an object.
func linkCleanups(writes []*Write) {
	cleanups := make(map[string]*Write)
	for _, w := range writes {
		if cleanup := cleanups[w.Key()]; cleanup != nil && w.follows(cleanup) && slices.ContainsFunc(w.By, gitops.IsApplier) {
			cleanup.Ties.Trackers = w.Ties.Trackers
		}
		delete(cleanups, w.Key())
		if w.Event() == writers.Changed && len(w.By)+len(w.fields) == 0 {
			cleanups[w.Key()] = w
		}
	}
}

// followSync starts and ends runs.
func (g *grouper) followSync(w *Write) {
	if len(w.Ties.Identities) == 0 || !hasRuns(w.sync) {
		return
	}
	var r *run
	for _, link := range w.Ties.Identities {
		if known := g.runs[link]; known != nil && !known.ended {
			r = known
		}
	}
	switch now := w.Ties.Progress; {
	case now.Running && (r == nil || r.Progress != now):
		r = &run{Progress: now, name: w.name, start: w}
		for _, link := range w.Ties.Identities {
			g.runs[link] = r
		}
	case !now.Running && r != nil:
		r.Commit, r.ended = cmp.Or(now.Commit, r.Commit), true
	}
}

func hasRuns(sync gitops.Link) bool { return gitops.ControllerOf(sync.Resource).Program != "" }

// syncRunOf returns the operation of the run that has made a write, or nil.
func (g *grouper) syncRunOf(w *Write) *Operation {
	applied, link := slices.ContainsFunc(w.By, gitops.IsApplier), g.syncOf(w)
	r := g.runs[link]
	unrecorded := len(w.By) == 0 && (!w.User.IsHuman() || r.isBy(w.User))
	switch {
	case !hasRuns(link), !applied && !unrecorded:
		return nil
	case r.includes(w):
	case applied:
		r = &run{name: link.Name}
		g.runs[link] = r
	default:
		return nil
	}
	if r.op == nil {
		r.op = g.begin(actor{})
		r.op.run = r
	}
	r.op.actor = actor{user: cmp.Or(r.op.actor.user, w.User), manager: gitops.ControllerOf(link.Resource).Program}
	return r.op
}

// syncOf returns the sync that tracks an object, or that is creating it as its namespace.
func (g *grouper) syncOf(w *Write) (found gitops.Link) {
	if len(w.Ties.Trackers) > 0 {
		return w.Ties.Trackers[0]
	}
	if w.resource.Kind != namespaceKind || w.Event() != writers.Created {
		return found
	}
	for link, r := range g.runs {
		if r.Namespace == w.name && r.includes(w) && link.String() > found.String() {
			found = link
		}
	}
	return found
}

// isBy recognizes a controller that runs outside the cluster, with a login like a person's. r may be nil.
func (r *run) isBy(user audit.User) bool { return r != nil && r.op != nil && r.op.actor.user == user }

// includes reports whether a run is at work at the time of a write. r may be nil.
func (r *run) includes(w *Write) bool {
	switch {
	case r == nil || r.ended:
		return false
	case r.start == nil:
		return r.op.precedes(w)
	}
	return r.start.at.IsZero() || w.at.Sub(r.start.at) <= maxDuration
}

// generatorOf returns the operation whose edit of an ApplicationSet has made its controller delete an object, or nil.
func (g *grouper) generatorOf(w *Write) *Operation {
	if w.Event() != writers.Deleted {
		return nil
	}
	const reaction = time.Minute // of a set that has lost an element
	for _, owner := range w.Ties.Cascade.Owners {
		if op := g.written[owner]; op != nil && w.routine && w.at.Sub(op.last.at) <= reaction {
			return op
		}
	}
	return nil
}

func (r *run) String() string {
	if r.Commit == "" {
		return r.name
	}
	return r.name + " to " + r.Commit
}
