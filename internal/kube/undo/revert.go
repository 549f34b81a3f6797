package undo

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past/change"
	"github.com/keelson-io/keelson/pkg/past/manifest"
)

// reversion is an object on its way back to an earlier version.
type reversion struct {
	now, target map[string]any
	kept        []kept
}

// kept names fields that stay as they are, although they have changed.
type kept struct {
	reason Reason
	fields string
}

// revert returns what to write in place of now. It is pure, and is repeated if a controller writes first.
func (q *Request) revert(d *difference, now map[string]any) *reversion {
	from, to := intent(now), intent(d.then)
	if d.Resource.Kind == "Service" && (!d.replaced() || same(now["spec"], d.then["spec"])) { // it gets its allocated ports back
		from["spec"], to["spec"] = now["spec"], d.then["spec"]
	}
	earlier := nested.Map(rebase(now, from, to))
	r := &reversion{now: now, target: nested.Clone(earlier)}
	if !q.includes(Controlled) {
		r.target = nested.Clone(nested.Map(spare(earlier, now, q.holders(d.then), q.holders(now))))
		replicas := []string{"spec", "replicas"}
		if d.scaling == byUndo {
			r.take(earlier, replicas)
		} else if d.scaling == byAutoscaler && nested.Get[int64](now, replicas...) != 0 { // at zero, an autoscaler is off
			r.take(now, replicas)
		}
		if paths := changedPaths(earlier, r.target); paths != "" {
			r.kept = append(r.kept, kept{Controlled, paths})
		}
	}
	if !q.includes(Data) {
		r.protectData(d.Resource.Kind)
	}
	if !q.includes(Finalizers) {
		r.keepFinalizers()
	}
	namesake := func(a, b any) bool { return nested.String(a, "name") == nested.String(b, "name") }
	if !d.replaced() && !slices.EqualFunc(ownersOf(d.then), ownersOf(now), namesake) {
		r.kept = append(r.kept, kept{Owners, "metadata.ownerReferences"})
	}
	return r
}

// take gives the target the value that another version has in a field, and reports whether that changed it.
func (r *reversion) take(from map[string]any, path []string) bool {
	value := nested.Get[any](from, path...)
	if same(value, nested.Get[any](r.target, path...)) {
		return false
	}
	fields, last := r.target, len(path)-1
	for _, name := range path[:last] {
		if nested.Map(fields, name) == nil {
			fields[name] = make(map[string]any)
		}
		fields = nested.Map(fields, name)
	}
	fields[path[last]] = value
	return true
}

func (r *reversion) keepFinalizers() {
	metadata := nested.Map(r.target, "metadata")
	current, earlier := nested.List(r.now, "metadata", "finalizers"), nested.List(metadata, "finalizers")
	for _, name := range current {
		if !slices.Contains(earlier, any(nested.String(name))) {
			metadata["finalizers"] = append(nested.List(metadata, "finalizers"), name)
			r.kept = append(r.kept, kept{Finalizers, "the finalizer " + nested.String(name)})
		}
	}
	if len(current) > 0 && len(nested.List(metadata, "finalizers")) == len(current) { // in their order
		metadata["finalizers"] = current
	}
}

// manifestOf returns a copy of an object without what the control plane has chosen.
func manifestOf(fields map[string]any) map[string]any {
	maker := manifest.Maker{Include: func(string) bool { return true }}
	made, _ := maker.Make(object.Object{Fields: fields})
	return made.Fields
}

// intent returns the part of an object that undo restores.
func intent(fields map[string]any) map[string]any {
	made := manifestOf(fields)
	delete(made, "status")
	delete(made, "apiVersion")
	return made
}

// rebase returns base with the changes that lead from one value to another. It shares parts with its arguments.
func rebase(base, from, to any) any {
	if same(from, to) {
		return base
	}
	if nested.Map(base) == nil || !mapOrNil(from) || !mapOrNil(to) {
		return to
	}
	return eachField(base, to, func(name string) any {
		return rebase(nested.Map(base)[name], nested.Map(from)[name], nested.Map(to)[name])
	})
}

func mapOrNil(value any) bool { return value == nil || nested.Map(value) != nil }

// eachField builds an object from the fields of two. Where it has no value, it follows
// model in being null, empty or absent.
func eachField(other, model any, value func(name string) any) any {
	fields := make(map[string]any)
	for name, old := range nested.Map(model) {
		if v := value(name); v != nil || old == nil {
			fields[name] = v
		}
	}
	for name := range nested.Map(other) {
		if _, done := nested.Map(model)[name]; done {
			continue
		}
		if v := value(name); v != nil {
			fields[name] = v
		}
	}
	if len(fields) == 0 && (model == nil || other == nil && len(nested.Map(model)) > 0) {
		return nil
	}
	return fields
}

// same compares values. A null equals an absent field, since releases of Kubernetes differ in which they send.
func same(a, b any) bool {
	x, y := nested.Map(a), nested.Map(b)
	if x != nil && y != nil {
		for name, value := range x {
			if !same(value, y[name]) {
				return false
			}
		}
		for name, value := range y {
			if value != nil && x[name] == nil {
				return false
			}
		}
		return true
	}
	if nested.List(a) != nil && nested.List(b) != nil {
		return slices.EqualFunc(nested.List(a), nested.List(b), same)
	}
	return reflect.DeepEqual(a, b)
}

func changedPaths(a, b map[string]any) string {
	const most = 3
	var paths []string
	for _, f := range change.Compare(a, b) {
		if !same(f.Before, f.After) {
			paths = append(paths, f.Path)
		}
	}
	if len(paths) > most {
		paths = append(paths[:most], fmt.Sprint("and ", len(paths)-most, " more"))
	}
	return strings.Join(paths, ", ")
}
