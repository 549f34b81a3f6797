package inspect

import (
	"context"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/kube/restore"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/past/manifest"
)

// readSuccessors records what became of the objects that replaced the candidates, so that a
// second run neither restores an owner reference that was removed, nor repeats a completed Job.
func (u *undeleter) readSuccessors(ctx context.Context) error {
	isJob := func(c *candidate) bool { return c.resource.Group == "batch" && c.resource.Name == "jobs" }
	matters := func(c *candidate) bool { return c != nil && (c.owner != "" && u.applying || isJob(c)) }
	if !slices.ContainsFunc(u.candidates, matters) {
		return nil
	}
	s := past.In(past.Prefix(u.Prefix))
	s.Match = func(key []byte) bool { return matters(u.byKey[string(key)]) }
	return u.Versions(ctx, s, func(v *past.Version) error {
		c := u.byKey[string(v.Key)]
		if v.Deleted || v.Created <= c.Revision {
			return nil
		}
		fields := u.Peek(v).Object.Fields
		if len(nested.List(fields, "metadata", "ownerReferences")) >= len(c.owners) {
			c.linkedUID = nested.String(fields, "metadata", "uid")
		}
		c.completed = c.completed || isJob(c) && slices.ContainsFunc(nested.List(fields, "status", "conditions"), func(condition any) bool {
			return slices.Contains([]string{"Complete", "SuccessCriteriaMet"}, nested.String(condition, "type")) && nested.String(condition, "status") == "True"
		})
		return nil
	})
}

// markTerminating marks the selected candidates that exist again, but are being deleted.
// It also warns about other selected claims and volumes that are being deleted.
func (u *undeleter) markTerminating(ctx context.Context, s past.Selection) error {
	return u.Live(ctx, s, 0, func(v *past.Version) error {
		if c := u.byKey[string(v.Key)]; c != nil && c.exists {
			c.terminating = u.deleting(v)
		} else if e := u.ParseKey(v); c == nil && u.InUse && isStorage(e.Resource) && u.deleting(v) {
			note := e.FullTitle() + " is still being deleted" + restore.RetainAdvice
			u.notef("%s", note)
			u.hint += "\n" + note // notes are not printed if nothing is found
		}
		return nil
	})
}

// keepRestoredOwners gives the manifest of a past version the references that the object has now to
// the successors of its owners. kubectl replace would remove them otherwise.
func (u *undeleter) keepRestoredOwners(ctx context.Context, made object.Object) error {
	e, metadata := u.current, nested.Map(made.Fields, "metadata")
	former := nested.List(e.Object.Fields, "metadata", "ownerReferences")
	if !u.pastVersion || u.Location.Kind != cli.KindServer || len(nested.List(metadata, "ownerReferences")) == len(former) {
		return nil
	}
	var current []any
	err := u.Live(ctx, past.In(past.Key(e.Key)), 0, func(v *past.Version) error {
		current = nested.List(u.Peek(v).Object.Fields, "metadata", "ownerReferences")
		return nil
	})
	for _, ref := range current {
		text := func(name string) string { return nested.String(ref, name) }
		succeeds := func(old any) bool {
			return nested.String(old, "kind") == text("kind") && nested.String(old, "name") == text("name")
		}
		kept := nested.List(metadata, "ownerReferences")
		if slices.ContainsFunc(former, succeeds) && !slices.ContainsFunc(kept, succeeds) &&
			u.Lives(manifest.Owner{APIVersion: text("apiVersion"), Kind: text("kind"), Name: text("name"), UID: text("uid")}) {
			metadata["ownerReferences"] = append(kept, ref)
		}
	}
	return err
}

// ownerExists reports whether an owner still exists, and is the same object. Only a server is
// asked: a backup does not know it, and a database would be read as a whole each time.
func (u *undeleter) ownerExists(ctx context.Context, namespace string, owner manifest.Owner) bool {
	if u.Location.Kind != cli.KindServer {
		return false
	}
	name := owner.Kind
	if group, _, grouped := strings.Cut(owner.APIVersion, "/"); grouped {
		name += "." + group
	}
	r, err := u.FindResource(ctx, name)
	if err != nil {
		return false
	}
	key := u.Prefix + r.Prefix + "/" + owner.Name
	if r.Namespaced {
		key = u.Prefix + r.Prefix + "/" + namespace + "/" + owner.Name
	}
	exists := false
	err = u.Live(ctx, past.In(past.Key(key)), 0, func(v *past.Version) error {
		// The garbage collector would also delete the dependents of an owner that is being deleted.
		exists = nested.String(u.Peek(v).Object.Fields, "metadata", "uid") == owner.UID && !u.deleting(v)
		return nil
	})
	return err == nil && exists
}
