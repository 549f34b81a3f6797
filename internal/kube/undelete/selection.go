package undelete

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/apply"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// selectCandidates finds the versions that the request asks for.
func (p *planner) selectCandidates(ctx context.Context) error {
	if len(p.Chosen) > 0 {
		for _, v := range p.Chosen {
			p.add(p.newCandidate(string(v.Key), p.versionOf(v)))
		}
		return nil
	}
	var others query.Targets
	for _, t := range p.Targets {
		if within := p.contents(t); within == nil {
			others = append(others, t)
		} else if err := p.selectContainer(ctx, t, within); err != nil {
			return err
		}
	}
	namespace, wholeNamespace := p.Prefix+"namespaces/"+p.Namespace, p.All && !p.AllNamespaces
	if wholeNamespace && p.InUse && !p.pastVersion() { // it may have been deleted as well
		others = append(others, query.Target{Range: past.Prefix(p.Prefix), Match: func(key []byte) bool { return string(key) == namespace }})
	}
	if before := len(p.candidates); len(others) > 0 {
		if err := p.selectObjects(ctx, others); err != nil {
			return err
		}
		p.noteNoContents(p.candidates[before:])
	}
	if !p.pastVersion() {
		if err := p.selectOwned(ctx); err != nil {
			p.warnf("cannot tell which objects were deleted with their owners: %s", err)
		}
		return nil
	}
	p.noteNoDependents()
	if wholeNamespace {
		if e, _ := p.read(ctx, namespace, p.Revision); e != nil && deleting(e.Object) { // the user may have no right to read namespaces
			p.noteLate(ctx, query.Target{Range: past.Key(namespace), Label: fmt.Sprintf("namespace %q", p.Namespace)})
		}
	}
	return nil
}

// selectObjects selects objects without their contents.
func (p *planner) selectObjects(ctx context.Context, what query.Targets) (err error) {
	for _, c := range p.candidates { // the user has asked for it, besides its namespace
		c.earlier = c.earlier && !what.Match([]byte(c.key))
	}
	switch {
	case p.pastVersion():
		_, err = p.addState(ctx, what, p.Revision)
	case p.InUse:
		err = p.selectDeleted(ctx, what)
	default:
		err = p.selectFromBackup(ctx, what)
	}
	if err != nil {
		return err
	}
	for _, t := range what {
		switch c := p.byKey[t.From]; {
		case !t.Single():
		case c == nil || c.successor == terminating:
			return p.explainMissing(ctx, t)
		default:
			c.named = true
		}
	}
	return nil
}

// explainMissing says why a named object cannot be restored.
func (p *planner) explainMissing(ctx context.Context, t query.Target) error {
	switch now, err := p.read(ctx, t.From, 0); {
	case err != nil:
		return err
	case now == nil || p.pastVersion():
		return p.notFound(t)
	case deleting(now.Object): // finalizers or a grace period still hold it
		return fmt.Errorf("%s is still being deleted, which cannot be canceled; run the command again when it is gone%s",
			t.Label, retainAdvice(now.Resource))
	}
	return p.notDeleted(t)
}

// selectFromBackup selects the objects at the end of a backup, and deleted ones for the targets that have none there.
func (p *planner) selectFromBackup(ctx context.Context, what query.Targets) error {
	found, err := p.addState(ctx, what, 0)
	if err == nil && len(found) > 0 {
		err = p.noteDeleted(ctx, slices.DeleteFunc(slices.Clone(what), query.Target.Single))
	}
	var gone query.Targets
	for _, t := range what {
		if !slices.ContainsFunc(found, func(c *candidate) bool { return t.Matches([]byte(c.key)) }) {
			gone = append(gone, t)
		} else if err == nil && t.Single() {
			err = p.noteReplaced(ctx, t)
		}
	}
	if err != nil || len(gone) == 0 {
		return err
	}
	return p.selectDeleted(ctx, gone)
}

// selectDeleted selects the object that each key has lost last.
func (p *planner) selectDeleted(ctx context.Context, what query.Targets) error {
	keys, err := p.loadDeleted(ctx, what.Selection())
	if err != nil {
		return err
	}
	newest, oldest := p.Revisions()
	byType := slices.ContainsFunc(what, func(t query.Target) bool { return !t.Single() })
	for _, key := range keys {
		c, lost := p.lastDeleted(key, newest)
		if lost {
			p.lost++
		}
		if c == nil || p.add(c) != c {
			continue
		}
		for _, l := range p.index[key] {
			if l.intact != nil && l.intact.revision < c.revision {
				c.former = append(c.former, l.intact.readableAt)
			}
		}
		switch {
		case !byType || p.Since.IsZero():
		case c.end.time.IsZero():
			p.undated++
		default:
			c.tooOld = c.end.time.Before(p.Since.Truncate(time.Second))
		}
	}
	err = p.markTerminating(ctx, what.Selection())
	if oldest > 1 && byType {
		p.warnf("%s, so objects deleted earlier are missing; %s", p.HistoryStart(), p.OlderAdvice("them"))
	}
	return err
}

// markTerminating marks the selected candidates that exist again, but are being deleted.
// It also warns about other selected claims and volumes that are being deleted.
func (p *planner) markTerminating(ctx context.Context, s past.Selection) error {
	return p.Live(ctx, s, 0, func(v *past.Version) error {
		if c := p.byKey[string(v.Key)]; c != nil && c.exists() {
			c.successor = p.presenceOf(v)
		} else if e := p.ParseKey(v); c == nil && p.InUse && isStorage(e.Resource) && p.presenceOf(v) == terminating {
			note := e.FullTitle() + " is still being deleted" + apply.RetainAdvice
			p.warnf("%s", note)
			p.Hint += "\n" + note // warnings are not printed if nothing is found
		}
		return nil
	})
}

// noteDeleted tells how many objects were deleted before the end of a backup that has others of
// their types, which were printed.
func (p *planner) noteDeleted(ctx context.Context, types query.Targets) error {
	if len(types) == 0 {
		return nil
	}
	gone, err := p.deletedKeys(ctx, types.Selection())
	maps.DeleteFunc(gone, func(key string, still bool) bool { return !still || query.Noisy(p.parse(key).Resource) })
	if len(gone) > 0 {
		p.warnf("%s deleted before the end of %s; to print them, name each (keelson log lists them)",
			query.Count(len(gone), "more object of these types was", "more objects of these types were"), p.Name)
	}
	return err
}

// noteNoContents warns of namespaces and definitions that were selected by type or label.
func (p *planner) noteNoContents(selected []*candidate) {
	for _, c := range selected {
		if hasContents(c.resource) && c.selected && !p.NoContents && !p.All {
			p.warnf("namespaces and definitions come without their contents unless you name each, as in keelson undelete %s",
				p.decode(c).Arguments())
			return
		}
	}
}

// noteNoDependents warns that a past version comes without the objects that its controller
// would replace with new ones.
func (p *planner) noteNoDependents() {
	for _, c := range p.candidates {
		if e := p.parse(c.key); (writers.IsCustom(c.resource) || c.resource.Kind == "StatefulSet") && p.byKey[p.Prefix+"namespaces/"+e.Namespace] == nil {
			p.warnf("--revision and --at restore no dependents; if %s owned claims or Secrets that are gone, name them as well", e.FullTitle())
			return
		}
	}
}

// noteReplaced warns if a named object that a backup ends with has replaced a deleted one.
func (p *planner) noteReplaced(ctx context.Context, t query.Target) error {
	err := p.loadKeys(ctx, past.PickOutline, []past.Range{t.Range}, t.From)
	h := p.index[t.From]
	if old := h[:max(len(h)-1, 0)].writes(); len(old) > 0 {
		p.warnf("%s was deleted and created again, and this is the new object; for the deleted one, use --revision=%d",
			t.Label, old[len(old)-1].readableAt)
	}
	return err
}
