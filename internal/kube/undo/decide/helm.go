package decide

import (
	"fmt"
	"slices"

	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/kube/helm"
)

// Record returns the release whose record the object is, or zero. Undo takes records back like
// other objects, so helm history is as it was.
func (o *Object) Record() helm.Release { return helm.RecordOf(o.Namespace, o.Name) }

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
		then, now := helm.StatusOf(it.Then.Fields), helm.StatusOf(it.Now.Fields)
		switch r := it.Record(); {
		case !it.wanted(), r == helm.Release{}, then == now:
		case then == helm.Uninstalling:
			return &MidReleaseError{r.Name, min(it.Then.Revision, d.Revision) - 1}
		case then.InProgress() && it.Now.exists(): // otherwise it was stuck, and an undo may have removed it
			return &MidReleaseError{r.Name, min(it.Then.Created, d.Revision) - 1}
		}
	}
	return nil
}

// warnOfReleases warns if the plan takes back objects of a release, but not its latest record.
func (d *decider) warnOfReleases() {
	if len(d.By) > 0 && !d.By.Match("helm") {
		return
	}
	staying := make(map[helm.Release]bool)
	for _, o := range d.Live {
		selected := func(it *item) bool { return it.Key == o.Key && it.wanted() }
		if o.Record() != (helm.Release{}) && o.Created > d.Revision && !slices.ContainsFunc(d.items, selected) {
			staying[o.Record()] = true
		}
	}
	for _, s := range d.plan.Steps {
		if r := helm.ReleaseOf(s.Newest()); staying[r] {
			delete(staying, r)
			d.plan.Warnings = append(d.plan.Warnings, fmt.Sprintf(
				"the Helm release %s keeps its newer revision, which will not match its objects; to take that back too, undo the whole namespace %s", r.Name, r.Namespace))
		}
	}
}
