package inspect

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/past/manifest"
)

// noteRecreated lists the objects that were deleted shortly before their namespace or definition,
// and created again in between. The candidate may then be a controller's blank replacement.
func (u *undeleter) noteRecreated(ctx context.Context, t objects.Target, within past.Selection, revision int64, recent func(deletion) bool) error {
	seen, originals := make(map[string]sighting), make(map[string][]string)
	err := u.Versions(ctx, within, func(v *past.Version) error {
		key := string(v.Key)
		if c := u.byKey[key]; c == nil || v.Revision >= c.Created || v.Revision > revision {
			return nil
		}
		at, wanted := seen[key]
		if at.endsAt(v); wanted {
			seen[key] = at
		}
		switch {
		case v.Deleted:
			if wanted && recent(deletion{revision: v.Revision, time: v.Time}) {
				u.byKey[key].replacement = true
				originals[key] = append(originals[key], fmt.Sprintf("%s --revision=%d", u.Peek(&u.byKey[key].Version).FullTitle(), at.revision))
			}
			delete(seen, key)
		case !u.leaving(v) && !disposable(u.Peek(v)):
			seen[key] = sight(u, v)
		}
		return nil
	})
	var lines []string
	for _, key := range slices.Sorted(maps.Keys(originals)) {
		lines = append(lines, originals[key][max(len(originals[key])-maxFormer, 0):]...)
	}
	if len(lines) > 0 {
		u.notef("these objects were deleted and created again shortly before the deletion of %s, and this command uses their replacements; "+
			"to get an original back, first undelete with --no-contents, then undelete the original as shown here, then repeat this command:\n  %s",
			t.Label, strings.Join(lines, "\n  "))
	}
	return err
}

// disposable reports whether a controller's replacement for e is as good as e.
func disposable(e *objects.Entry) bool {
	switch e.Resource.Kind {
	case "ServiceAccount":
		return e.Name == "default" && !manifest.Customized(e.Object)
	case "ConfigMap":
		return e.Name == "kube-root-ca.crt"
	case "Pod", "ReplicaSet", "ControllerRevision", "Endpoints", "EndpointSlice":
		return true
	}
	return objects.Noisy(e.Resource)
}
