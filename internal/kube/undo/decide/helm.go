package decide

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/pkg/printable"
)

// Helm records each revision of a release in a Secret. Undo takes these back like other objects,
// so helm history is as it was.
const recordPrefix = "sh.helm.release.v1."

// Release is a release of Helm.
type Release struct{ namespace, name string }

// ReleaseOf returns the release that an object belongs to, or zero.
func ReleaseOf(fields map[string]any) Release {
	return Release{markOf(fields, "meta.helm.sh/release-namespace"), markOf(fields, "meta.helm.sh/release-name")}
}

// Record returns the release whose record the object is, or zero. The value may be encrypted.
func (o *Object) Record() Release {
	name, ok := strings.CutPrefix(o.Name, recordPrefix)
	if !ok {
		return Release{}
	}
	return Release{o.Namespace, strings.TrimSuffix(name, path.Ext(name))}
}

// MidReleaseError means that Helm was at work at the requested revision. In that state, it would refuse the next upgrade.
type MidReleaseError struct {
	Release string
	Before  int64 // the revision before Helm began
}

func (e *MidReleaseError) Error() string {
	return "at that moment, Helm had changed only a part of the release " + printable.Line(e.Release)
}

func (d *decider) checkReleases() error {
	for _, it := range d.items {
		then, now := markOf(it.Then.Fields, "status"), markOf(it.Now.Fields, "status")
		switch r := it.Record(); {
		case !it.wanted(), r == Release{}, then == now:
		case then == "uninstalling":
			return &MidReleaseError{r.name, min(it.Then.Revision, d.Revision) - 1}
		case strings.HasPrefix(then, "pending-") && it.Now.exists(): // otherwise it was stuck, and an undo may have removed it
			return &MidReleaseError{r.name, min(it.Then.Created, d.Revision) - 1}
		}
	}
	return nil
}

// warnOfReleases warns if the plan takes back objects of a release, but not its latest record.
func (d *decider) warnOfReleases() {
	if len(d.By) > 0 && !d.By.Match("helm") {
		return
	}
	staying := make(map[Release]bool)
	for _, o := range d.Live {
		selected := func(it *item) bool { return it.Key == o.Key && it.wanted() }
		if o.Record() != (Release{}) && o.Created > d.Revision && !slices.ContainsFunc(d.items, selected) {
			staying[o.Record()] = true
		}
	}
	for _, s := range d.plan.Steps {
		if r := ReleaseOf(s.Newest()); staying[r] {
			delete(staying, r)
			d.plan.Warnings = append(d.plan.Warnings, fmt.Sprintf(
				"the Helm release %s keeps its newer revision, which will not match its objects; to take that back too, undo the whole namespace %s", r.name, r.namespace))
		}
	}
}
