package inspect

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/past/change"
	"github.com/keelson-io/keelson/pkg/past/manifest"
)

// earlierWindow is how long before a namespace or definition an object may have been deleted
// to count as part of the same removal, if the times are known.
const earlierWindow = time.Hour

// candidate is a version that undelete may restore. It stays encoded, to save memory.
type candidate struct {
	past.Version
	resource object.Resource
	earlier  bool // it was deleted before its namespace or definition
	exists   bool // it was deleted, and exists again
	doomed   bool // it still exists, but its owner was deleted
	tooOld   bool // it was deleted before --since
	held     bool // see manifest.Held
	stranded bool // see markStranded

	named       bool   // an argument names it
	terminating bool   // it exists again, but is being deleted
	caveat      string // a warning that applies if it is restored
	unseen      int64  // it may have changed in a gap of the history after this revision

	former        []int64  // see deletion
	later         sighting // the version that a warning advises instead
	replaced      bool     // it was created again in the successor of its namespace or definition
	missingClaims []string // of a StatefulSet: possibly deleted, and not restored with it
	laterClaim    string   // of a volume: why this version is left out
	volumeAdvice  string   // of a claim: how to restore its volume, if that is gone

	uid, owner string   // owner is the UID of the owner that it is restored with, or else of its first
	owners     []string // all their UIDs
	stripped   []any    // see readStrippedOwners
	account    string   // see tokenAccount

	linkedUID string // of a successor that has had as many owners
	completed bool   // a successor of this Job has completed

	replacement bool  // see noteRecreated
	replaceable bool  // see warnTerminating
	finalizers  []any // of the object that kubectl replace would overwrite

	final *past.Version // see readFinalVersions
}

// collect finds the versions of the arguments' targets, in the order in which they apply.
func (u *undeleter) collect(ctx context.Context, args []string, what objects.Targets, revision int64) error {
	u.revision, u.pastVersion = revision, revision != 0
	all := len(args) == 1 && slices.Contains(strings.Split(args[0], ","), objects.AllKinds)
	if all {
		what = append(what, u.besidesAll(revision)...)
	}
	var others objects.Targets
	for _, t := range what {
		if within := u.contents(t); within == nil {
			others = append(others, t)
		} else if err := u.collectWithContents(ctx, t, *within, revision); err != nil {
			return err
		}
	}
	if named := len(u.candidates); len(others) > 0 {
		if err := u.collectOthers(ctx, others, revision); err != nil {
			return err
		}
		if !all {
			u.noteNoContents(u.candidates[named:])
		}
	}
	if !u.pastVersion {
		u.owners = make(map[string]*candidate)
		if err := u.collectOwned(ctx); err != nil {
			u.notef("cannot tell which objects were deleted with their owners: %s", err)
		}
	} else {
		u.noteNoDependents()
		if all && !u.AllNamespaces {
			u.noteLateNamespace(ctx, revision)
		}
	}
	u.findMissingStorage(ctx)
	if err := u.readFinalVersions(ctx); err != nil && !objects.Denied(err) {
		u.notef("cannot tell which objects were changed during the deletion: %s", err)
	}
	if err := u.readSuccessors(ctx); err != nil && !objects.Denied(err) {
		u.notef("cannot tell what happened after an earlier restore: %s", err)
	}
	if err := u.markStranded(ctx); err != nil && !objects.Denied(err) {
		u.notef("cannot tell whether controllers recreate the skipped endpoints and ReplicaSets: %s", err)
	}
	if err := u.readClaimOwners(ctx); err != nil {
		u.notef("cannot tell which claims belong to ephemeral volumes: %s", err)
	}
	// Dependents precede their owners, whose controllers would otherwise create new ones.
	owners, held := make(map[string]string), make(map[string]bool)
	for _, c := range u.candidates {
		owners[c.uid], held[c.uid] = c.owner, c.held && !c.exists && c.uid != ""
	}
	u.Holds = func(uid string) bool { return held[uid] }
	place := func(c *candidate) object.Resource {
		if held[c.owner] && c.resource.Kind == "Pod" {
			return object.Resource{Group: "apps", Name: "controllerrevisions"}
		}
		return c.resource
	}
	depth := func(c *candidate) (n int) {
		for uid := c.owner; uid != "" && n < 10; uid = owners[uid] { // references can form a cycle
			n++
		}
		return n
	}
	slices.SortStableFunc(u.candidates, func(a, b *candidate) int {
		return cmp.Or(manifest.Compare(place(a), place(b)), cmp.Compare(depth(b), depth(a)))
	})
	u.advanceQuotas()
	return u.readDefinitions(ctx)
}

// add keeps a version, unless its key has one already.
func (u *undeleter) add(v *past.Version) *candidate {
	if c := u.byKey[string(v.Key)]; c != nil {
		return c
	}
	e := u.Peek(v)
	c := &candidate{Version: *v, resource: e.Resource, held: manifest.Held(e.Object), uid: nested.String(e.Object.Fields, "metadata", "uid")}
	c.Key, c.Value, c.Before, c.account = bytes.Clone(v.Key), bytes.Clone(v.Value), nil, tokenAccount(e.Object)
	for _, owner := range nested.List(e.Object.Fields, "metadata", "ownerReferences") {
		c.owners = append(c.owners, nested.String(owner, "uid"))
		c.owner = c.owners[0]
	}
	u.byKey[e.Key], u.candidates = c, append(u.candidates, c)
	return c
}

// besidesAll returns what "all" needs in addition: a deleted namespace.
func (u *undeleter) besidesAll(revision int64) (more objects.Targets) {
	if !u.AllNamespaces && u.InUse && revision == 0 {
		key := u.Prefix + "namespaces/" + u.Namespace
		more = append(more, objects.Target{Range: past.Prefix(u.Prefix), Match: func(k []byte) bool { return string(k) == key }})
	}
	return more
}

// contents selects a namespace or a custom resource definition with everything it contains;
// nil if t is another object.
func (u *undeleter) contents(t objects.Target) *past.Selection {
	e := u.ParseKey(&past.Version{Key: []byte(t.From)})
	if !t.Single() || u.noContents || !hasContents(e.Resource) {
		return nil
	}
	all := objects.Targets{t}
	if e.Resource.Name == "namespaces" {
		all = append(all, objects.Target{Range: past.Prefix(u.Prefix), Match: func(key []byte) bool {
			return u.ParseKey(&past.Version{Key: key}).Namespace == e.Name
		}})
		all = append(all, u.OpenShift(e.Name)...)
	} else {
		plural, group, _ := strings.Cut(e.Name, ".")
		all = append(all, objects.Target{Range: past.Prefix(u.Prefix + group + "/" + plural + "/")})
	}
	s := all.Selection()
	return &s
}

// hasContents reports whether deleting an object of the resource deletes the objects in it.
func hasContents(r object.Resource) bool {
	return r.Group == "" && r.Name == "namespaces" || r.Group == "apiextensions.k8s.io" && r.Name == "customresourcedefinitions"
}

// deletion is the last deletion of a key.
type deletion struct {
	revision int64 // 0: there was none
	time     time.Time
	created  int64 // the revision at which the deleted object was created
	exists   bool  // the key was created again

	previous *deletion // the deletion before this one; set by deletionBegan

	former []int64 // a revision of each earlier object with that key, the oldest first

	inGap       bool // it began in a gap between two sources, at revision or later
	outlivesGap bool // it was still in progress at the end of that gap
}

// collectWithContents finds a namespace or a definition with everything in it.
func (u *undeleter) collectWithContents(ctx context.Context, t objects.Target, within past.Selection, revision int64) error {
	chosen, found, late := revision != 0, false, false
	add := func(v *past.Version) error {
		late = late || chosen && string(v.Key) == t.From && u.deleting(v)
		u.add(v).earlier, found = false, true
		return nil
	}
	if chosen {
		if err := u.Live(ctx, within, revision, add); err != nil || !found {
			return cmp.Or(err, u.notFound(t))
		}
		if late {
			u.noteLate(ctx, t, revision)
		}
		u.collectEarlierAt(ctx, t, within, revision)
		return ctx.Err()
	}
	newest, compacted := u.Revisions()
	began, stored, err := u.deletionBegan(ctx, t, math.MaxInt64)
	switch {
	case err != nil:
		return err
	case !stored:
		return u.notFound(t)
	case began.exists && !u.InUse && u.applying && began.revision > max(compacted, 1):
		// An earlier run may have created it and failed, so its newest contents may be incomplete.
		return fmt.Errorf("%s was deleted %s and created again; to restore what it contained before that, or to continue such a restore, "+
			"add --revision=%d; for its newest contents, add --revision=%d", t.Label, began.when(), began.revision-1, newest)
	case began.exists && !u.InUse:
		u.noteDeletion(t, &began)
		return u.Live(ctx, within, newest, add)
	case began.revision == 0 && compacted > 1:
		return fmt.Errorf("%w; a deletion before revision %d is compacted, and %s", u.notDeleted(t), compacted, u.OlderAdvice("the objects"))
	case began.revision == 0:
		return u.notDeleted(t)
	case began.revision <= compacted:
		u.notef("the deletion of %s began before revision %d, the oldest one stored; objects may be missing, and %s", t.Label, compacted, u.OlderAdvice("them"))
	}
	u.noteDeletion(t, began.previous)
	revision = max(began.revision-1, compacted)
	if err := u.Live(ctx, within, revision, add); err != nil {
		return err
	}
	if c := u.byKey[t.From]; c != nil && u.Peek(&c.Version).Err != nil {
		u.notef("%s cannot be read, so it is unknown when its deletion began; objects that were deleted with it may be listed as deleted before it", t.Label)
	}
	u.noteGap(t, began)
	if began.outlivesGap {
		if err := u.collectSurvivors(ctx, within, revision); err != nil {
			return err
		}
	}
	u.collectEarlier(ctx, t, within, revision, began)
	if !began.exists {
		return cmp.Or(u.warnNotGone(ctx, t), ctx.Err())
	}
	u.notef("%s exists again; using revision %d, from before its last deletion", t.Label, revision)
	return u.markRecreated(ctx, within, revision)
}

// markRecreated marks the candidates that exist now, and those that were created again after a revision.
func (u *undeleter) markRecreated(ctx context.Context, within past.Selection, revision int64) error {
	err := u.Versions(ctx, within, func(v *past.Version) error {
		if c := u.byKey[string(v.Key)]; c != nil {
			if c.later.endsAt(v); !v.Deleted && v.Created > max(revision, c.Revision) && (!c.replaced || !u.leaving(v)) {
				c.replaced, c.later = true, sight(u, v)
			}
		}
		return nil
	})
	if err != nil {
		u.notef("cannot tell which objects were deleted a second time: %s", err)
	}
	return u.Live(ctx, within, 0, func(v *past.Version) error {
		if c := u.byKey[string(v.Key)]; c != nil {
			c.exists, c.terminating = true, u.deleting(v)
		}
		return nil
	})
}

// collectSurvivors adds the objects that were written in the gap after a revision and still
// existed at its end. They replace their versions from before the gap.
func (u *undeleter) collectSurvivors(ctx context.Context, within past.Selection, revision int64) error {
	return u.Versions(ctx, within, func(v *past.Version) error {
		if v.Deleted || v.Unseen != revision {
			return nil
		}
		if old := u.byKey[string(v.Key)]; old != nil {
			if old.resource.Kind == "Pod" && old.Created == v.Created && u.deleting(v) {
				return nil // it would look as if it had finished by itself
			}
			delete(u.byKey, string(v.Key))
			u.candidates = slices.DeleteFunc(u.candidates, func(c *candidate) bool { return c == old })
		}
		u.add(v)
		return nil
	})
}

// noteDeletion points to the contents of a namespace or definition before a deletion that
// undelete does not reverse.
func (u *undeleter) noteDeletion(t objects.Target, d *deletion) {
	if _, compacted := u.Revisions(); d != nil && d.revision > max(compacted, 1) {
		u.notef("%s was deleted %s and created again; to restore what it contained before that, add --revision=%d", t.Label, d.when(), d.revision-1)
	}
}

// collectEarlier finds the objects that were deleted shortly before their namespace or
// definition, as tools do that uninstall an application.
func (u *undeleter) collectEarlier(ctx context.Context, t objects.Target, within past.Selection, revision int64, container deletion) {
	if _, compacted := u.Revisions(); revision <= compacted {
		return
	}
	recent := func(d deletion) bool {
		return d.revision > container.created && (d.time.IsZero() || container.time.IsZero() || container.time.Sub(d.time) < earlierWindow)
	}
	_, err := u.collectDeleted(ctx, within, revision, func(d deletion) bool { return !d.exists && recent(d) },
		func(c *candidate, _ deletion) { c.earlier = true })
	if err = cmp.Or(err, u.noteRecreated(ctx, t, within, revision, recent)); err != nil {
		u.notef("cannot tell which objects were deleted just before %s: %s", t.Label, err)
	}
}

// collectEarlierAt does the same for a chosen revision if a deletion began right after it. The web
// page and undelete's own advice name such revisions.
func (u *undeleter) collectEarlierAt(ctx context.Context, t objects.Target, within past.Selection, revision int64) {
	began, _, err := u.deletionBegan(ctx, t, revision)
	if err == nil && began.revision == revision+1 {
		u.noteGap(t, began)
		u.collectEarlier(ctx, t, within, revision, began)
	} else if u.Include(deletedEarlier) {
		u.notef("objects that were deleted before revision %d are not included, because no deletion of %s is known to begin right after it; "+
			"for them, choose an earlier revision or time", revision, t.Label)
	}
}

// deletionBegan returns where the last deletion of an object began, ignoring those that began later
// than right after the revision until. stored is false if the history has no version of it.
func (u *undeleter) deletionBegan(ctx context.Context, t objects.Target, until int64) (began deletion, stored bool, err error) {
	var created int64
	err = u.Versions(ctx, past.In(t.Range), func(v *past.Version) error {
		if cmp.Or(v.Unseen, v.Revision-1) > until {
			return nil
		}
		if !v.Deleted {
			stored, created = true, v.Created
		}
		previous := began
		switch {
		case !v.Deleted && !u.deleting(v):
			began.exists = true
		case began.revision != 0 && !began.exists:
			began.outlivesGap = began.outlivesGap || began.inGap && !v.Deleted && v.Unseen == began.revision-1
		case v.Unseen != 0: // it began there or later; the objects in between are unknown
			began = deletion{revision: v.Unseen + 1, created: created, previous: &previous, inGap: true, outlivesGap: !v.Deleted}
		default:
			began = deletion{revision: v.Revision, time: v.Time, created: created, previous: &previous}
		}
		return nil
	})
	return began, stored, err
}

func (u *undeleter) deleting(v *past.Version) bool {
	return !change.DeletionBegan(u.Peek(v).Object.Fields).IsZero()
}

// leaving reports whether Kubernetes or Helm has begun to remove an object.
func (u *undeleter) leaving(v *past.Version) bool {
	o := u.Peek(v).Object
	return !change.DeletionBegan(o.Fields).IsZero() || uninstalledRelease(o)
}

// uninstalledRelease reports whether o is the record of a release that helm uninstall has marked.
func uninstalledRelease(o object.Object) bool {
	labels := nested.Map(o.Fields, "metadata", "labels")
	return labels["owner"] == "helm" && (labels["status"] == "uninstalling" || labels["status"] == "uninstalled")
}

// collectDeleted adds the version that preceded each key's last deletion up to a revision, if
// that deletion is wanted, and calls added. lost counts the keys whose version is compacted.
func (u *undeleter) collectDeleted(ctx context.Context, s past.Selection, until int64, wanted func(deletion) bool, added func(*candidate, deletion)) (lost int, err error) {
	last := make(map[string]deletion)
	err = u.Versions(ctx, s, func(v *past.Version) error {
		if d, deleted := last[string(v.Key)]; v.Revision <= until && v.Deleted {
			last[string(v.Key)] = deletion{revision: v.Revision, time: v.Time}
		} else if v.Revision <= until && deleted {
			d.exists = true
			last[string(v.Key)] = d
		}
		return nil
	})
	for key, d := range last {
		if !wanted(d) || u.byKey[key] != nil {
			delete(last, key)
		}
	}
	if err != nil || len(last) == 0 {
		return 0, err
	}
	// During its deletion, a pod looks as if it had finished by itself, and a Helm release cannot
	// be upgraded, so earlier versions win. mergeFinal handles what was written later.
	found := make(map[string]*past.Version)
	seen, unseen := make(map[string]sighting), make(map[string]int64)
	s.Match = func(key []byte) bool { return last[string(key)].revision != 0 }
	err = u.Versions(ctx, s, func(v *past.Version) error {
		key := string(v.Key)
		at := seen[key]
		at.endsAt(v)
		if !v.Deleted && v.Revision < last[key].revision && (found[key] == nil || found[key].Created != v.Created || !u.leaving(v)) {
			if d, old := last[key], found[key]; old != nil && old.Created != v.Created {
				d.former = append(d.former, at.revision)
				last[key] = d
			}
			kept := *v
			kept.Key, kept.Value = []byte(key), bytes.Clone(v.Value)
			found[key], at, unseen[key] = &kept, sight(u, v), 0
		} else if v.Revision <= last[key].revision {
			unseen[key] = cmp.Or(unseen[key], v.Unseen)
		}
		seen[key] = at
		return nil
	})
	if err != nil {
		return 0, err
	}
	for _, key := range slices.Sorted(maps.Keys(last)) {
		if v := found[key]; v != nil {
			c := u.add(v)
			c.unseen = unseen[key]
			added(c, last[key])
		} else if !last[key].exists {
			lost++
		}
	}
	return lost, nil
}

func (u *undeleter) notFound(t objects.Target) error {
	if u.pastVersion {
		return u.absentThen("not found: " + t.Label + ",")
	}
	newest, compacted := u.Revisions()
	return fmt.Errorf("not found: %s, in revisions %d to %d of %s; %s", t.Label, compacted, newest, u.Location, u.OlderAdvice("it"))
}

func (u *undeleter) notDeleted(t objects.Target) error {
	err := fmt.Errorf("%s was not deleted; for a past version use --revision or --at (keelson log lists them)", t.Label)
	if _, compacted := u.Revisions(); compacted > 1 {
		return fmt.Errorf("%w; if it has replaced an object that was deleted by revision %d, %s", err, compacted, u.OlderAdvice("that one"))
	}
	return err
}

// notGone explains an object that finalizers or a grace period still hold.
func notGone(t objects.Target, r object.Resource) error {
	return fmt.Errorf("%s is still being deleted, which cannot be canceled; run the command again when it is gone%s", t.Label, retainAdvice(r))
}

// collectOthers finds objects other than namespaces and definitions.
func (u *undeleter) collectOthers(ctx context.Context, what objects.Targets, revision int64) (err error) {
	for _, c := range u.candidates { // the user has asked for it, besides its namespace
		c.earlier = c.earlier && !what.Match(c.Key)
	}
	found := make(map[string]bool)
	if revision != 0 || !u.InUse {
		err = u.Live(ctx, what.Selection(), revision, func(v *past.Version) error {
			found[string(u.add(v).Key)] = true
			return nil
		})
	}
	if err == nil && revision == 0 && len(found) > 0 {
		err = cmp.Or(u.noteDeleted(ctx, slices.DeleteFunc(slices.Clone(what), objects.Target.Single)), u.noteReplaced(ctx, what, found))
	}
	if gone := without(what, found); err == nil && revision == 0 && len(gone) > 0 {
		newest, oldest := u.Revisions()
		byType := slices.ContainsFunc(gone, func(t objects.Target) bool { return !t.Single() })
		u.lost, err = u.collectDeleted(ctx, gone.Selection(), newest, func(deletion) bool { return true }, func(c *candidate, d deletion) {
			c.exists, c.former = d.exists, d.former
			if byType && !u.since.IsZero() {
				if c.tooOld = !d.time.IsZero() && d.time.Before(u.since.Truncate(time.Second)); d.time.IsZero() {
					u.undated++
				}
			}
		})
		if err == nil {
			err = u.markTerminating(ctx, gone.Selection())
		}
		if oldest > 1 && byType {
			u.notef("%s, so objects deleted earlier are missing; %s", u.HistoryStart(), u.OlderAdvice("them"))
		}
	}
	for _, t := range what {
		if err != nil {
			return err
		}
		if !t.Single() {
			continue
		}
		if c := u.byKey[t.From]; c != nil && !c.terminating {
			c.named = true
			continue
		}
		why := u.notFound(t)
		err = u.Live(ctx, past.In(t.Range), 0, func(v *past.Version) error {
			if revision == 0 && u.deleting(v) {
				why = notGone(t, u.ParseKey(v).Resource)
			} else if revision == 0 {
				why = u.notDeleted(t)
			}
			return nil
		})
		err = cmp.Or(err, why)
	}
	return err
}

// noteDeleted tells how many objects were deleted before the end of a backup that has others of
// their types, which were printed.
func (u *undeleter) noteDeleted(ctx context.Context, types objects.Targets) error {
	if len(types) == 0 {
		return nil
	}
	gone := make(map[string]bool)
	err := u.Versions(ctx, types.Selection(), func(v *past.Version) error {
		if key := string(v.Key); v.Deleted && !objects.Noisy(u.ParseKey(v).Resource) {
			gone[key] = true
		} else {
			delete(gone, key)
		}
		return nil
	})
	if len(gone) > 0 {
		u.notef("%d more objects of these types were deleted before the end of %s; to print them, name each (keelson log lists them)", len(gone), u.Location)
	}
	return err
}

// definitionKey returns the key of the definition that a custom resource would have.
func (u *undeleter) definitionKey(r object.Resource) string {
	return u.Prefix + "apiextensions.k8s.io/customresourcedefinitions/" + r.Name + "." + r.Group
}

// readDefinitions reads the definitions that the custom resources will be created under: those
// that are restored with them, or else the newest ones.
func (u *undeleter) readDefinitions(ctx context.Context) error {
	needed := make(map[string]bool)
	for _, c := range u.candidates {
		key := u.definitionKey(c.resource)
		if _, done := u.definitions[key]; done || c.resource.Name == "" || c.resource.Kind != "" {
			continue
		}
		if own := u.byKey[key]; own != nil && !own.exists {
			u.definitions[key] = u.Peek(&own.Version).Object
		} else {
			needed[key] = true
		}
	}
	if len(needed) == 0 {
		return nil
	}
	s := past.In(past.Prefix(u.Prefix + "apiextensions.k8s.io/customresourcedefinitions/"))
	s.Match = func(key []byte) bool { return needed[string(key)] }
	gone := make(map[string]bool)
	err := u.Versions(ctx, s, func(v *past.Version) error {
		if gone[string(v.Key)] = v.Deleted; !v.Deleted {
			u.definitions[string(v.Key)] = u.Peek(v).Object
		}
		return nil
	})
	for _, key := range slices.Sorted(maps.Keys(gone)) {
		if name := escape(path.Base(key)); gone[key] {
			u.notef("the definition %s was deleted as well; to restore it, run keelson undelete crd/%s on the same source", name, name)
		}
	}
	if objects.Denied(err) {
		return nil // without a definition, a manifest keeps its version and status
	}
	return err
}

// without returns the targets that select none of the keys.
func without(t objects.Targets, keys map[string]bool) objects.Targets {
	all := slices.Collect(maps.Keys(keys))
	return slices.DeleteFunc(slices.Clone(t), func(one objects.Target) bool {
		return slices.ContainsFunc(all, func(key string) bool { return one.Matches([]byte(key)) })
	})
}
