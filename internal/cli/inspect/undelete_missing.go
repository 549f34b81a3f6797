package inspect

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/pkg/past"
)

// maxFormer is how many earlier objects of one name a warning lists.
const maxFormer = 5

// sighting is a revision at which a version can be read. The revision that wrote it may be
// compacted, or lie in a gap between two backups.
type sighting struct {
	revision int64
	open     bool // revision assumes that no other version follows
}

func sight(o past.Reader, v *past.Version) sighting {
	newest, compacted := o.Revisions()
	if v.Unseen != 0 {
		return sighting{newest, true}
	}
	return sighting{revision: max(v.Revision, compacted)} // a compaction keeps older versions that are current
}

// endsAt takes the next version of the same key into account.
func (s *sighting) endsAt(next *past.Version) {
	if s.open {
		*s = sighting{revision: cmp.Or(next.Unseen, next.Revision-1)}
	}
}

// warnFormer points to what the user may want instead of a candidate, or besides it.
func (u *undeleter) warnFormer(c *candidate) {
	if c.replaced && !c.exists {
		u.Warn(fmt.Sprintf("was created and deleted again since; this restores its older version; for the newer one, undelete it by name with --revision=%d", c.later.revision))
	}
	if len(c.former) > 0 && hasContents(c.resource) { // its own revisions say nothing about its contents
		u.Warn("was deleted more than once, and this is the object that was deleted last; for an earlier one with its contents, " +
			"undelete it by name and set --revision to the revision just before its deletion began (keelson log lists all versions)")
	} else if len(c.former) > 0 {
		var flags []string
		for _, revision := range c.former[max(len(c.former)-maxFormer, 0):] {
			flags = append(flags, fmt.Sprintf("--revision=%d", revision))
		}
		u.Warn("was deleted more than once, and this is the object that was deleted last; for an earlier one, undelete it by name with " +
			strings.Join(flags, " or ") + " (keelson log lists all versions)")
	}
	if len(c.missingClaims) > 0 && !c.exists {
		u.Warn("comes without its claims, and gets new, empty volumes for those that are gone; to restore them, name them in the same command: " +
			strings.Join(c.missingClaims, " "))
	}
}

// noteReplaced warns about named objects that a backup ends with, but that have replaced a deleted one.
func (u *undeleter) noteReplaced(ctx context.Context, what objects.Targets, found map[string]bool) error {
	for _, t := range what {
		if !t.Single() || !found[t.From] {
			continue
		}
		var at sighting
		var created, former int64
		err := u.Versions(ctx, past.In(t.Range), func(v *past.Version) error {
			if at.endsAt(v); !v.Deleted {
				if v.Created != created {
					former = at.revision
				}
				at, created = sight(u, v), v.Created
			}
			return nil
		})
		if err != nil {
			return err
		}
		if former != 0 {
			u.notef("%s was deleted and created again, and this is the new object; for the deleted one, use --revision=%d", t.Label, former)
		}
	}
	return nil
}

// absentThen explains that --revision or --at has selected nothing. People often give the time of the deletion.
func (u *undeleter) absentThen(what string) error {
	return fmt.Errorf("%s at revision %d of %s; for objects that were already deleted then, omit --revision and --at, "+
		"or choose an earlier revision (keelson log lists them)", what, u.revision, u.Location)
}

// findMissingStorage finds the claims and volumes that the candidates need, but do not own.
func (u *undeleter) findMissingStorage(ctx context.Context) {
	for _, err := range []error{u.findMissingClaims(ctx), u.findMissingVolumes(ctx), u.findLaterBindings(ctx)} {
		if err != nil && !objects.Denied(err) {
			u.notef("cannot tell whether claims or volumes were deleted too: %s", err)
		}
	}
}

// findMissingClaims records the claims of StatefulSets that are restored without their namespace.
func (u *undeleter) findMissingClaims(ctx context.Context) error {
	claims := u.Prefix + "persistentvolumeclaims/"
	sets := make(map[string]*candidate) // by the key of their claims, without the ordinal
	for _, c := range u.candidates {
		if c.resource.Kind != "StatefulSet" || !u.noContents && u.namespaceUID(c) != "" {
			continue
		}
		e := u.Peek(&c.Version)
		for _, template := range nested.List(e.Object.Fields, "spec", "volumeClaimTemplates") {
			sets[claims+e.Namespace+"/"+nested.String(template, "metadata", "name")+"-"+e.Name+"-"] = c
		}
	}
	if len(sets) == 0 {
		return nil
	}
	setOf := func(key string) *candidate { return sets[strings.TrimRight(key, "0123456789")] }
	s := past.In(past.Prefix(claims))
	s.Match = func(key []byte) bool { return setOf(string(key)) != nil && u.byKey[string(key)] == nil }
	gone := make(map[string]bool)
	err := u.Versions(ctx, s, func(v *past.Version) error {
		gone[string(v.Key)] = v.Deleted || !u.InUse || u.deleting(v) // a backup does not know of later deletions
		return nil
	})
	for _, key := range slices.Sorted(maps.Keys(gone)) {
		if c := setOf(key); gone[key] {
			c.missingClaims = append(c.missingClaims, "pvc/"+path.Base(key))
		}
	}
	return err
}

// findMissingVolumes records which claims had a retained volume. Its data outlives the
// PersistentVolume, so restoring that object helps. With another policy, the data is gone.
func (u *undeleter) findMissingVolumes(ctx context.Context) error {
	volumes := u.Prefix + "persistentvolumes/"
	claims := make(map[string][]*candidate) // by the key of their volume
	for _, c := range u.candidates {
		if c.resource.Kind != "PersistentVolumeClaim" {
			continue
		}
		if key := volumes + nested.String(u.Peek(&c.Version).Object.Fields, "spec", "volumeName"); u.byKey[key] == nil {
			claims[key] = append(claims[key], c)
		}
	}
	if len(claims) == 0 {
		return nil
	}
	s := past.In(past.Prefix(volumes))
	s.Match = func(key []byte) bool { return claims[string(key)] != nil }
	return u.Versions(ctx, s, func(v *past.Version) error {
		if v.Deleted {
			return nil
		}
		e := u.Peek(v)
		spec := nested.Map(e.Object.Fields, "spec")
		for _, c := range claims[e.Key] {
			claim, ref := u.ParseKey(&c.Version), nested.Map(spec, "claimRef")
			c.volumeAdvice = ""
			if spec["persistentVolumeReclaimPolicy"] == "Retain" && (ref == nil || ref["namespace"] == claim.Namespace && ref["name"] == claim.Name) {
				// The volume comes first: a StatefulSet recreates a deleted claim at once, which would get an empty volume again.
				c.volumeAdvice = fmt.Sprintf("; the volume was retained, so its data may still exist: to restore it, name pv/%s in the same command; "+
					"once the claim is created, first undelete the volume; only if the claim has bound another one, then delete the claim and its pods "+
					"(save any new data first), and undelete the claim with --revision=%d", e.Name, c.Revision)
			}
		}
		return nil
	})
}
