package inspect

import (
	"context"
	"fmt"
	"slices"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/past/manifest"
)

// checkBindings refuses to print a past version of a volume that another claim has bound since.
// With it, kubectl replace would unbind the volume, or offer its data to other claims.
// It also refuses a version that would take the reclaim policy Retain away.
func (u *undeleter) checkBindings(ctx context.Context) error {
	if u.Location.Kind != cli.KindServer {
		return nil
	}
	for _, c := range u.candidates {
		if c.exists || c.resource.Kind != "PersistentVolume" {
			continue
		}
		then := u.Peek(&c.Version)
		if manifest.BuiltinKind(then.Object) != "PersistentVolume" || !u.Labels.Matches(then.Object) {
			continue
		}
		err := u.Live(ctx, past.In(past.Key(then.Key)), 0, func(v *past.Version) error {
			now := u.Peek(v).Object
			if dropsRetain(then.Object, now) {
				return fmt.Errorf("%s has the reclaim policy Retain, and replacing it with the version of revision %d, which does not, can erase its data; "+
					"view the version with keelson get --revision=%[2]d", then.FullTitle(), max(c.Revision, u.revision))
			}
			uid := nested.String(now.Fields, "spec", "claimRef", "uid")
			if uid == "" || uid == nested.String(then.Object.Fields, "spec", "claimRef", "uid") || u.deleting(v) {
				return nil
			}
			return fmt.Errorf("%s has had another claim since revision %d, and replacing it with that version would unbind it; "+
				"view the version with keelson get --revision=%[2]d", then.FullTitle(), max(c.Revision, u.revision))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// dropsRetain reports whether going back from now to then would let Kubernetes erase a retained volume.
func dropsRetain(then, now object.Object) bool {
	old := nested.String(then.Fields, "spec", "persistentVolumeReclaimPolicy")
	return (old == "Delete" || old == "Recycle") && nested.String(now.Fields, "spec", "persistentVolumeReclaimPolicy") == "Retain"
}

// stillBound reports whether the current volume is bound to the claim with this UID, even a terminating one.
func (u *undeleter) stillBound(ctx context.Context, uid string) (bound bool) {
	err := u.Live(ctx, past.In(past.Key(u.current.Key)), 0, func(v *past.Version) error {
		now := u.Peek(v).Object.Fields
		bound = nested.String(now, "status", "phase") == "Bound" && nested.String(now, "spec", "claimRef", "uid") == uid && !u.deleting(v)
		return nil
	})
	return err == nil && bound
}

// warnTerminating warns about past versions of objects that are being deleted now. With kubectl
// replace, a version that lacks their finalizers completes the deletion. It also records which
// other objects exist, and their finalizers.
func (u *undeleter) warnTerminating(ctx context.Context) error {
	if !u.pastVersion || u.Location.Kind != cli.KindServer {
		return nil
	}
	u.Exists = func(object.Object) bool { return u.byKey[u.current.Key].replaceable }
	for _, c := range u.candidates {
		err := u.Live(ctx, past.In(past.Key(string(c.Key))), 0, func(v *past.Version) error {
			if c.replaceable = !u.deleting(v); c.replaceable {
				c.finalizers = nested.List(u.Peek(v).Object.Fields, "metadata", "finalizers")
			} else {
				u.notef("%s is being deleted, which cannot be canceled; kubectl replace can remove its finalizers and so delete it at once; "+
					"wait until it is gone, then use --apply%s", u.Peek(v).FullTitle(), retainAdvice(c.resource))
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// warnNotGone warns if a namespace or definition is restored while its deletion is in progress.
func (u *undeleter) warnNotGone(ctx context.Context, t objects.Target) error {
	if !u.InUse {
		return nil
	}
	return u.Live(ctx, past.In(t.Range), 0, func(*past.Version) error {
		if !u.applying {
			u.notef("%s is still being deleted, which cannot be canceled; wait until it is gone before you create these objects", t.Label)
		}
		if slices.ContainsFunc(u.candidates, func(c *candidate) bool { return isStorage(c.resource) }) {
			u.notef("the deletion of %s also deletes its claims; to keep their data, set the reclaim policy of their volumes to Retain now", t.Label)
		}
		return nil
	})
}

// findLaterBindings marks the past versions of volumes and claims that were bound afterwards. Such
// a volume would offer its data to the wrong claim, and such a claim would not get its data back.
func (u *undeleter) findLaterBindings(ctx context.Context) error {
	binds := func(c *candidate) bool {
		return c != nil && isStorage(c.resource)
	}
	partner := func(v *past.Version) string {
		spec := nested.Map(u.Peek(v).Object.Fields, "spec")
		if ref := nested.Map(spec, "claimRef"); ref != nil {
			return nested.String(ref, "namespace") + "/" + nested.String(ref, "name")
		}
		return nested.String(spec, "volumeName")
	}
	for _, c := range u.candidates {
		if u.InUse || !binds(c) {
			continue
		}
		switch volume, bound := c.resource.Kind == "PersistentVolume", partner(&c.Version) != ""; {
		case volume == bound && u.pastVersion && u.Continuous:
			c.caveat = "may have been bound differently later: a continuous backup is read only up to the selected revision, so check with keelson log"
		case volume && !bound: // a backup does not know what came later
			c.caveat = "has no claim in this version, so any matching claim can bind it; if it was used later, that claim can read its data"
		}
	}
	if !u.pastVersion || !slices.ContainsFunc(u.candidates, binds) {
		return nil
	}
	s := past.In(past.Prefix(u.Prefix + "persistentvolume")) // volumes and claims
	s.Match = func(key []byte) bool { return binds(u.byKey[string(key)]) }
	err := u.Versions(ctx, s, func(v *past.Version) error {
		c := u.byKey[string(v.Key)]
		if c.later.endsAt(v); v.Deleted || v.Revision <= c.Revision {
			return nil
		}
		switch later := partner(v); {
		case later == "" || later == partner(&c.Version):
		case c.resource.Kind == "PersistentVolume":
			c.later, c.laterClaim = sight(u, v), "may hold the data of the later claim "+later+", which this version would offer to other claims; to keep the volume reserved"
		case v.Created == c.Created:
			c.later, c.caveat = sight(u, v), "was bound to the volume "+later+" only later, so this version does not get that volume back; to restore the claim with its volume"
		}
		return nil
	})
	for _, c := range u.candidates {
		if advice := fmt.Sprintf(", undelete it by name with --revision=%d", c.later.revision); c.laterClaim != "" {
			c.laterClaim += advice
		} else if c.later.revision != 0 {
			c.caveat += advice
		}
	}
	return err
}

// skipClaimedLater leaves out the current object if findLaterBindings has marked it, and reports whether it did.
func (u *undeleter) skipClaimedLater(c *candidate) bool {
	if c.laterClaim == "" {
		return false
	}
	u.skip(claimedLater, u.current)
	u.notef("%s %s", u.current.FullTitle(), escape(c.laterClaim))
	if c.named {
		u.refused = append(u.refused, u.current.FullTitle())
	}
	return true
}
