package inspect

import (
	"context"
	"fmt"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/nested"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/past/manifest"
)

// checkBindings refuses to print a past version of a volume that another claim has bound since.
// With it, kubectl replace would unbind the volume, or offer its data to other claims.
func (u *undeleter) checkBindings(ctx context.Context) error {
	if u.location.Kind != cli.KindServer {
		return nil
	}
	for _, c := range u.candidates {
		if c.exists || c.resource.Kind != "PersistentVolume" {
			continue
		}
		then := u.peek(&c.Version)
		if manifest.BuiltinKind(then.object) != "PersistentVolume" || !u.labels.matches(then.object) {
			continue
		}
		err := u.Live(ctx, past.In(past.Key(then.key)), 0, func(v *past.Version) error {
			uid := nested.String(u.peek(v).object.Fields, "spec", "claimRef", "uid")
			if uid == "" || uid == nested.String(then.object.Fields, "spec", "claimRef", "uid") || u.deleting(v) {
				return nil
			}
			return fmt.Errorf("%s has had another claim since revision %d, and replacing it with that version would unbind it; "+
				"view the version with keelson get --revision=%[2]d", fullTitle(then), c.Revision)
		})
		if err != nil {
			return err
		}
	}
	return nil
}
