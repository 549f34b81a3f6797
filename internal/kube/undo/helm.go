package undo

import (
	"bytes"
	"context"
	"fmt"
	"path"
	"strings"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/printable"
)

// Helm records each revision of a release in a Secret. Undo takes these back like other objects,
// so helm history is as it was.
const recordPrefix = "sh.helm.release.v1."

type release struct{ namespace, name string }

// releaseOf returns the release that an object belongs to, or zero.
func releaseOf(fields map[string]any) release {
	annotations := nested.Map(fields, "metadata", "annotations")
	return release{nested.String(annotations, "meta.helm.sh/release-namespace"), nested.String(annotations, "meta.helm.sh/release-name")}
}

// recordOf returns the release whose record a key holds, or zero. The value may be encrypted.
func recordOf(d *difference) release {
	name, ok := strings.CutPrefix(d.Name, recordPrefix)
	if !ok {
		return release{}
	}
	return release{d.Namespace, strings.TrimSuffix(name, path.Ext(name))}
}

// MidReleaseError means that Helm was at work at the requested revision. In that state, it would refuse the next upgrade.
type MidReleaseError struct {
	Release string
	Before  int64 // the revision before Helm began
}

func (e *MidReleaseError) Error() string {
	return "at that moment, Helm had changed only a part of the release " + printable.Line(e.Release)
}

func (p *planner) checkReleases(context.Context) error {
	for _, d := range p.selected.sorted() {
		then, now := nested.String(d.then, "metadata", "labels", "status"), nested.String(d.now, "metadata", "labels", "status")
		switch r := recordOf(d); {
		case r == release{}, then == now:
		case then == "uninstalling":
			return &MidReleaseError{r.name, min(d.earlier.Revision, p.Revision) - 1}
		case strings.HasPrefix(then, "pending-") && d.now != nil: // otherwise it was stuck, and an undo may have removed it
			return &MidReleaseError{r.name, min(d.earlier.Created, p.Revision) - 1}
		}
	}
	return nil
}

// selectReleases adds the objects that the changed releases of a namespace have outside it, such as ClusterRoles.
func (p *planner) selectReleases(ctx context.Context) error {
	changed := make(map[release]bool)
	for _, d := range p.selected {
		if r := recordOf(d); r != (release{}) {
			changed[r] = true
		}
	}
	if len(changed) == 0 || len(p.Targets)+len(p.Labels) > 0 || p.AllNamespaces {
		return nil
	}
	all, err := p.changesIn(ctx, "")
	if err != nil {
		return err
	}
	mentions := func(v *past.Version) bool { // spares decoding the cluster
		return v != nil && (bytes.Contains(v.Value, []byte(p.Namespace)) || !bytes.HasPrefix(v.Value, []byte("k8s\x00")))
	}
	return p.add(ctx, all, func(d *difference) bool {
		if d.contentsIn() == p.Namespace || !mentions(d.earlier) && !mentions(d.latest) {
			return false
		}
		return changed[releaseOf(p.decode(d).then)] || changed[releaseOf(d.now)]
	})
}

// warnOfReleases warns if the plan takes back objects of a release, but not its latest record.
func (p *planner) warnOfReleases(ctx context.Context) error {
	seen := map[release]bool{{}: true}
	for _, d := range p.selected.sorted() {
		r := releaseOf(d.either())
		if seen[r] || p.plan.step(d.title()) == nil {
			continue
		}
		seen[r] = true
		stays := false
		records := past.Prefix(p.Prefix + "secrets/" + r.namespace + "/" + recordPrefix + r.name + ".v")
		if err := p.Live(ctx, past.In(records), 0, func(v *past.Version) error {
			stays = stays || v.Created > p.Revision && p.selected[string(v.Key)] == nil
			return nil
		}); err != nil {
			return err
		}
		if stays && (len(p.By) == 0 || p.By.Match("helm")) {
			p.plan.Warnings = append(p.plan.Warnings, printable.Line(fmt.Sprintf(
				"the Helm release %s keeps its newer revision, which will not match its objects; to take that back too, undo the whole namespace %s", r.name, r.namespace)))
		}
	}
	return nil
}
