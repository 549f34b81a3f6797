package inspect

import (
	"context"
	"slices"

	"github.com/keelson-io/keelson/internal/nested"
	"github.com/keelson-io/keelson/pkg/past"
)

// readSuccessors records what became of the objects that replaced the candidates, so that a
// second run neither restores an owner reference that was removed, nor repeats a completed Job.
func (u *undeleter) readSuccessors(ctx context.Context) error {
	isJob := func(c *candidate) bool { return c.resource.Group == "batch" && c.resource.Name == "jobs" }
	matters := func(c *candidate) bool { return c != nil && (c.owner != "" && u.applying || isJob(c)) }
	if !slices.ContainsFunc(u.candidates, matters) {
		return nil
	}
	s := past.In(past.Prefix(u.prefix))
	s.Match = func(key []byte) bool { return matters(u.byKey[string(key)]) }
	return u.Versions(ctx, s, func(v *past.Version) error {
		c := u.byKey[string(v.Key)]
		if v.Deleted || v.Created <= c.Revision {
			return nil
		}
		fields := u.peek(v).object.Fields
		if len(nested.List(fields, "metadata", "ownerReferences")) >= len(c.owners) {
			c.linkedUID = nested.String(fields, "metadata", "uid")
		}
		c.completed = c.completed || isJob(c) && slices.ContainsFunc(nested.List(fields, "status", "conditions"), func(condition any) bool {
			return nested.String(condition, "type") == "Complete" && nested.String(condition, "status") == "True"
		})
		return nil
	})
}
