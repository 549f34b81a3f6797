package undo

import (
	"bytes"
	"context"
	"maps"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/kubemeta"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/kube/undo/decide"
)

// difference is a key that was written since the requested revision.
type difference struct {
	*query.Entry                  // only the key
	earlier, latest *past.Version // nil if there is no object
	then            *decide.State // earlier, once it is decoded
}

// differences are indexed by key.
type differences map[string]*difference

func (o *observer) thenOf(d *difference) decide.State {
	if d.then == nil {
		d.then = new(o.stateOf(d.earlier))
	}
	return *d.then
}

// compare returns the selected keys that were written since the revision. In a running cluster, most have changed only
// their status. No step takes that back, so they are read only if a step on another object may depend on them.
func (o *observer) compare(ctx context.Context, s past.Selection) (differences, error) {
	wanted, idle, err := o.findWritten(ctx, s)
	if err != nil {
		return nil, err
	}
	all := make(differences)
	for {
		found, err := o.readDifferences(ctx, s.Ranges, wanted)
		if err != nil {
			return nil, err
		}
		maps.Copy(all, found)
		if wanted = o.takeRelated(idle, found); len(wanted) == 0 {
			return all, nil
		}
	}
}

// findWritten returns the keys that were written since the revision. The idle ones have changed only their status.
func (o *observer) findWritten(ctx context.Context, s past.Selection) (wanted, idle map[string]bool, err error) {
	wanted, idle = make(map[string]bool), make(map[string]bool)
	newPods := make(map[string]bool) // a controller has created them, so they have no earlier state, and no step deletes them
	pods := []byte(o.Prefix + "pods/")
	s.After, s.Pick, s.Before, s.IgnoreStatus = o.Revision, past.PickIndex, true, true
	err = o.Versions(ctx, s, func(v *past.Version) error {
		if max(v.Revision, v.ThinnedUntil) <= o.Revision {
			return nil
		}
		o.written = true
		key := string(v.Key)
		routine := v.Brief != nil && v.Brief.Turnover && !v.Brief.Deleting && v.Unseen == 0 && bytes.HasPrefix(v.Key, pods)
		switch {
		case wanted[key]:
		case routine && (newPods[key] || v.Created == v.Revision):
			newPods[key] = true
		case onlyStatus(v):
			idle[key] = true
		default:
			wanted[key] = true
			delete(idle, key)
		}
		return nil
	})
	for key := range idle {
		if playsPart(o.ParseKey(&past.Version{Key: []byte(key)})) {
			wanted[key] = true
			delete(idle, key)
		}
	}
	return wanted, idle, err
}

// onlyStatus reports whether a version is known to have changed only the status of an object that is not being deleted.
func onlyStatus(v *past.Version) bool {
	if v.Unseen != 0 {
		return false
	}
	if v.Brief != nil {
		return v.Brief.Isolated && !v.Brief.Deleting
	}
	now := kubemeta.Read(v.Value)
	return !now.Deleting && now.SameButStatus(kubemeta.Read(v.Before))
}

// playsPart reports whether decisions on other objects look at an object, even if it has changed only its status:
// at what holds data or other objects, at syncs and their sources, and at Certificates.
func playsPart(e *query.Entry) bool {
	kind := model.KindOf(e.Resource.Group, e.Resource.Name, e.Resource.Kind)
	return kind.HoldsData || kind.Container || gitops.Knows(e.Group()) || e.Resource.Group == gitops.FluxSources
}

// takeRelated removes and returns the idle keys that some differences may depend on: their owners, and the workloads that
// may use a new Secret.
func (o *observer) takeRelated(idle map[string]bool, found differences) map[string]bool {
	if len(idle) == 0 {
		return nil
	}
	owners, newSecrets := make(map[[2]string]bool), make(map[string]bool) // by namespace and name, and by namespace
	for _, d := range found {
		for _, ref := range model.Owners(o.thenOf(d).Fields) {
			name := nested.String(ref, "name")
			owners[[2]string{d.Namespace, name}], owners[[2]string{"", name}] = true, true
		}
		if d.Resource.Kind == "Secret" && d.latest != nil && d.latest.Created > o.Revision {
			newSecrets[d.Namespace] = true
		}
	}
	related := make(map[string]bool)
	for key := range idle {
		e := o.ParseKey(&past.Version{Key: []byte(key)})
		if owners[[2]string{e.Namespace, e.Name}] || newSecrets[e.Namespace] && model.Builtin(e.Resource.Kind).Workload {
			related[key] = true
			delete(idle, key)
		}
	}
	return related
}

// readDifferences reads both versions of some written keys. Even without keys, it fails if the revision cannot be read.
func (o *observer) readDifferences(ctx context.Context, ranges []past.Range, keys map[string]bool) (differences, error) {
	s := past.Selection{Ranges: ranges, Match: func(key []byte) bool { return keys[string(key)] }}
	if len(keys) == 0 {
		s.Ranges = nil
	}
	all := make(differences)
	of := func(v *past.Version) *difference {
		if all[string(v.Key)] == nil {
			all[string(v.Key)] = &difference{Entry: o.ParseKey(&past.Version{Key: v.Key})}
		}
		return all[string(v.Key)]
	}
	err := o.Live(ctx, s, 0, func(v *past.Version) error {
		of(v).latest = retain(v)
		return nil
	})
	if err != nil {
		return nil, err
	}
	s.Thinned, s.IgnoreStatus = true, true
	return all, o.Live(ctx, s, o.Revision, func(v *past.Version) error {
		of(v).earlier = retain(v)
		return nil
	})
}
