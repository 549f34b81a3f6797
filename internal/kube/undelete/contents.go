package undelete

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// earlierWindow is how long before a namespace or definition an object may have been deleted
// to count as part of the same removal, if the times are known.
const earlierWindow = time.Hour

// contents selects a namespace or a custom resource definition with everything it contains;
// nil if t is another object.
func (p *planner) contents(t query.Target) query.Targets {
	e := p.parse(t.From)
	if !t.Single() || p.NoContents || !hasContents(e.Resource) {
		return nil
	}
	all := query.Targets{t}
	if e.Resource.Name == "namespaces" {
		all = append(all, query.Target{Range: past.Prefix(p.Prefix), Match: func(key []byte) bool {
			return p.ParseKey(&past.Version{Key: key}).Namespace == e.Name
		}})
		all = append(all, p.OpenShift(e.Name)...)
	} else {
		plural, group, _ := strings.Cut(e.Name, ".")
		all = append(all, query.Target{Range: past.Prefix(p.Prefix + group + "/" + plural + "/")})
	}
	return all
}

// deletion is the beginning of the deletion of a container: a namespace or a definition.
type deletion struct {
	revision int64 // 0: there was none
	time     time.Time
	created  int64 // the revision at which the deleted object was created
	exists   bool  // the key was created again

	inGap       bool // it began in a gap between two sources, at revision or later
	outlivesGap bool // it was still in progress at the end of that gap
}

// when says where a deletion began, as exactly as that is known.
func (d deletion) when() string {
	if d.inGap {
		return fmt.Sprintf("in a gap of the history, after revision %d,", d.revision-1)
	}
	return fmt.Sprintf("at revision %d", d.revision)
}

// includes reports whether an earlier tombstone counts as part of the same removal.
func (d deletion) includes(end *version) bool {
	return end.revision > d.created && (end.time.IsZero() || d.time.IsZero() || d.time.Sub(end.time) < earlierWindow)
}

// deletions returns the last two deletions of a container that began no later than right after the revision until.
func (p *planner) deletions(ctx context.Context, t query.Target, until int64) (last, previous deletion, err error) {
	err = p.loadKeys(ctx, past.PickOutline, []past.Range{t.Range}, t.From)
	var created int64
	for _, v := range p.index[t.From].versions() {
		created = cmp.Or(v.created, created)
		switch written := v.facts != nil; {
		case v.before() > until:
		case written && !v.deleting:
			last.exists = true
		case last.revision != 0 && !last.exists:
			last.outlivesGap = last.outlivesGap || last.inGap && written && v.unseen == last.revision-1
		case v.unseen != 0: // it began there or later; the objects in between are unknown
			last, previous = deletion{revision: v.unseen + 1, created: created, inGap: true, outlivesGap: written}, last
		default:
			last, previous = deletion{revision: v.revision, time: v.time, created: created}, last
		}
	}
	return last, previous, err
}

// reversible reports whether the state before a deletion is stored.
func (p *planner) reversible(d deletion) bool {
	_, compacted := p.Revisions()
	return d.revision > max(compacted, 1)
}

// selectContainer selects a namespace or a definition with everything in it.
func (p *planner) selectContainer(ctx context.Context, t query.Target, within query.Targets) error {
	if p.pastVersion() {
		return p.selectPastContainer(ctx, t, within)
	}
	newest, compacted := p.Revisions()
	began, previous, err := p.deletions(ctx, t, math.MaxInt64)
	switch inBackup := began.exists && !p.InUse; {
	case err != nil:
		return err
	case p.index[t.From].lastKnown().intact == nil:
		return p.notFound(t)
	case inBackup && p.Apply && p.reversible(began):
		// An earlier run may have created it and failed, so its newest contents may be incomplete.
		return fmt.Errorf("%s was deleted %s and created again; to restore what it contained before that, or to continue such a restore, "+
			"add --revision=%d; for its newest contents, add --revision=%d", t.Label, began.when(), began.revision-1, newest)
	case inBackup:
		p.noteDeletion(t, began)
		_, err := p.addState(ctx, within, 0)
		return err
	case began.revision == 0 && compacted > 1:
		return fmt.Errorf("%w; a deletion before revision %d is compacted, and %s", p.notDeleted(t), compacted, p.OlderAdvice("the objects"))
	case began.revision == 0:
		return p.notDeleted(t)
	case began.revision <= compacted:
		p.warnf("the deletion of %s began before revision %d, the oldest one stored; objects may be missing, and %s",
			t.Label, compacted, p.OlderAdvice("them"))
	}
	p.noteDeletion(t, previous)
	return p.reverse(ctx, t, within, began, max(began.revision-1, compacted))
}

// reverse selects what a container had at revision, the last one before its deletion.
func (p *planner) reverse(ctx context.Context, t query.Target, within query.Targets, began deletion, revision int64) error {
	if _, err := p.addState(ctx, within, revision); err != nil {
		return err
	}
	if c := p.byKey[t.From]; c != nil && c.err != nil {
		p.warnf("%s cannot be read, so it is unknown when its deletion began; "+
			"objects that were deleted with it may be listed as deleted before it", t.Label)
	}
	unindexed := p.loadContents(ctx, within, began)
	p.replaceThinned(revision)
	if began.outlivesGap {
		if unindexed != nil {
			return unindexed
		}
		p.selectSurvivors(within, revision)
	}
	p.selectEarlier(t, within, began, unindexed)
	if !began.exists {
		p.warnNotGone(t)
		return ctx.Err()
	}
	p.warnf("%s exists again; using revision %d, from before its last deletion", t.Label, revision)
	if unindexed != nil {
		p.warnf("cannot tell which objects were deleted a second time: %s", unindexed)
	}
	return p.markRecreated(ctx, within, revision)
}

// loadContents indexes the objects of a container, except those that were gone long before its deletion.
func (p *planner) loadContents(ctx context.Context, within query.Targets, began deletion) error {
	s := within.Selection()
	if began.time.IsZero() || !p.Server || began.inGap {
		return p.load(ctx, past.PickOutline, s.Ranges, within.Match)
	}
	s.Since = began.time.Add(-earlierWindow)
	deleted, err := p.deletedKeys(ctx, s)
	if err != nil {
		return err
	}
	return p.load(ctx, past.PickOutline, s.Ranges, func(key []byte) bool {
		_, recent := deleted[string(key)]
		return recent || p.byKey[string(key)] != nil && within.Match(key)
	})
}

// replaceThinned uses the last intact version of each noisy object whose state at a revision was thinned out.
func (p *planner) replaceThinned(revision int64) {
	for _, c := range p.candidates {
		if intact := p.index[c.key].of(c).intact; errors.Is(c.err, past.ErrThinned) && intact != nil {
			*c = *p.newCandidate(c.key, intact)
			c.caveat = fmt.Sprintf("is restored as of revision %d, because its version at revision %d was thinned out", intact.revision, revision)
		}
	}
}

// selectPastContainer selects what a container had at the requested revision. If a deletion began right
// after it, the objects that were deleted just before count too. The web UI and warnings name such revisions.
func (p *planner) selectPastContainer(ctx context.Context, t query.Target, within query.Targets) error {
	found, err := p.addState(ctx, within, p.Revision)
	if err != nil || len(found) == 0 {
		return cmp.Or(err, p.notFound(t))
	}
	if slices.ContainsFunc(found, func(c *candidate) bool { return c.key == t.From && c.deleting }) {
		p.noteLate(ctx, t)
	}
	if began, _, err := p.deletions(ctx, t, p.Revision); err == nil && began.revision == p.Revision+1 {
		p.selectEarlier(t, within, began, p.loadContents(ctx, within, began))
		p.replaceThinned(p.Revision)
	} else if p.includes(deletedEarlier) {
		p.warnf("objects that were deleted before revision %d are not included, because no deletion of %s is known to begin right after it; "+
			"for them, choose an earlier revision or time", p.Revision, t.Label)
	}
	return ctx.Err()
}

// selectSurvivors selects the objects that were written in the gap after a revision and still
// existed at its end. They replace their versions from before the gap.
func (p *planner) selectSurvivors(within query.Targets, revision int64) {
	var survivors []*candidate
	for _, key := range p.indexed(within.Match) {
		for _, v := range p.index[key].writes() {
			old := p.byKey[key]
			// Such a pod would look as if it had finished by itself.
			stopping := old != nil && old.resource.Kind == "Pod" && old.created == v.created && v.deleting
			if v.unseen == revision && !stopping {
				p.byKey[key] = p.newCandidate(key, v)
				survivors = append(survivors, p.byKey[key])
			}
		}
	}
	slices.SortStableFunc(survivors, func(a, b *candidate) int { return cmp.Compare(a.revision, b.revision) })
	p.candidates = slices.DeleteFunc(append(p.candidates, survivors...), func(c *candidate) bool { return p.byKey[c.key] != c })
}

// selectEarlier selects the objects that were deleted shortly before their container, as tools do
// that uninstall an application. unindexed says why the index lacks the contents, if it does.
func (p *planner) selectEarlier(t query.Target, within query.Targets, began deletion, unindexed error) {
	revision := began.revision - 1
	if began.inGap {
		p.warnf("the deletion of %s began in a gap of the history, after revision %d; "+
			"objects created or changed since then may be missing or outdated", t.Label, revision)
	}
	if _, compacted := p.Revisions(); revision <= compacted {
		return
	}
	if unindexed != nil {
		p.warnf("cannot tell which objects were deleted just before %s: %s", t.Label, unindexed)
		return
	}
	var originals []string
	for _, key := range p.indexed(within.Match) {
		if c, _ := p.lastDeleted(key, revision); c != nil && !c.exists() && began.includes(c.end) {
			c.earlier = true
			p.add(c)
		}
		if c := p.byKey[key]; c != nil {
			for _, original := range p.originals(c, began) {
				c.replacement, originals = true, append(originals, fmt.Sprintf("%s --revision=%d", p.decode(c).Arguments(), original))
			}
		}
	}
	if len(originals) > 0 {
		p.warnf("these objects were deleted and created again shortly before the deletion of %s, and this command uses their replacements; "+
			"to get an original back, first undelete with --no-contents, then undelete the original as shown here, then repeat this command:\n  %s",
			t.Label, strings.Join(originals, "\n  "))
	}
}

// originals returns a revision of each object that c's key lost shortly before the deletion of its
// container. c may then be a controller's blank replacement.
func (p *planner) originals(c *candidate, began deletion) (revisions []int64) {
	for _, l := range p.index[c.key] {
		if l.end == nil || l.end.revision >= min(c.created, began.revision) || !began.includes(l.end) {
			continue
		}
		for _, v := range slices.Backward(l.writes) {
			if !v.leaving() && !v.disposable {
				revisions = append(revisions, v.readableAt)
				break
			}
		}
	}
	return revisions[max(len(revisions)-maxFormer, 0):]
}

// markRecreated marks the candidates that were created again after a revision, and those that exist now.
func (p *planner) markRecreated(ctx context.Context, within query.Targets, revision int64) error {
	for _, key := range p.indexed(within.Match) {
		for _, v := range p.index[key].writes() {
			if c := p.byKey[key]; c != nil && v.created > max(revision, c.revision) && (c.again == 0 || !v.leaving()) {
				c.again = v.readableAt
			}
		}
	}
	return p.Live(ctx, within.Selection(), 0, func(v *past.Version) error {
		if c := p.byKey[string(v.Key)]; c != nil {
			c.successor = p.presenceOf(v)
		}
		return nil
	})
}

// noteDeletion points to the contents of a namespace or definition before a deletion that
// undelete does not reverse.
func (p *planner) noteDeletion(t query.Target, d deletion) {
	if p.reversible(d) {
		p.warnf("%s was deleted %s and created again; to restore what it contained before that, add --revision=%d", t.Label, d.when(), d.revision-1)
	}
}

// noteLate warns of a revision during the deletion of t. It names a better one, because the log
// of t lists only its own revisions, at which its contents may be long outdated.
func (p *planner) noteLate(ctx context.Context, t query.Target) {
	advice := p.Store.OlderAdvice("them")
	if began, _, err := p.deletions(ctx, t, p.Revision-1); err == nil && p.reversible(began) {
		advice = fmt.Sprintf("for what it contained before its deletion began, use --revision=%d", began.revision-1)
	}
	p.warnf("%s was already being deleted at revision %d, so objects may be missing; %s", t.Label, p.Revision, advice)
}

// warnNotGone warns if a namespace or definition is restored while its deletion is in progress.
func (p *planner) warnNotGone(t query.Target) {
	if !p.InUse || p.index[t.From].last().end != nil {
		return
	}
	if !p.Apply {
		p.warnf("%s is still being deleted, which cannot be canceled; wait until it is gone before you create these objects", t.Label)
	}
	if slices.ContainsFunc(p.candidates, func(c *candidate) bool { return isStorage(c.resource) }) {
		p.warnf("the deletion of %s also deletes its claims; to keep their data, set the reclaim policy of their volumes to Retain now", t.Label)
	}
}
