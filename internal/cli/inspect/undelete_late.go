package inspect

import (
	"context"
	"fmt"

	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/pkg/past"
)

// noteLate warns of a revision during the deletion of t. It names a better one, because the log
// of t lists only its own revisions, at which its contents may be long outdated.
func (u *undeleter) noteLate(ctx context.Context, t objects.Target, revision int64) {
	advice := u.OlderAdvice("them")
	_, compacted := u.Revisions()
	if began, _, err := u.deletionBegan(ctx, t, revision-1); err == nil && began.revision > max(compacted, 1) {
		advice = fmt.Sprintf("for what it contained before its deletion began, use --revision=%d", began.revision-1)
	}
	u.notef("%s was already being deleted at revision %d, so objects may be missing; %s", t.Label, revision, advice)
}

// noteLateNamespace calls noteLate if the namespace of the command was being deleted at revision.
func (u *undeleter) noteLateNamespace(ctx context.Context, revision int64) {
	t := objects.Target{Range: past.Key(u.Prefix + "namespaces/" + u.Namespace), Label: fmt.Sprintf("namespace %q", u.Namespace)}
	late := false
	err := u.Live(ctx, past.In(t.Range), revision, func(v *past.Version) error {
		late = u.deleting(v)
		return nil
	})
	if err == nil && late { // the user may have no right to read namespaces
		u.noteLate(ctx, t, revision)
	}
}
