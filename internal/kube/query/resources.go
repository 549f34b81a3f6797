package query

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/kubemeta"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// FindResource finds a resource by any of its names. It reads the cluster's definitions only if
// no built-in resource has the name.
func (o *Store) FindResource(ctx context.Context, name string) (object.Resource, error) {
	r, ok := object.FindResource(name, o.custom...)
	if !ok && !o.customLoaded {
		var err error
		o.customLoaded = true
		if o.custom, err = o.readCustom(ctx, ""); err != nil {
			return r, err
		}
		r, ok = object.FindResource(name, o.custom...)
	}
	if !ok && o.OtherSide != nil {
		if r, err := o.OtherSide.FindResource(ctx, name); !errors.Is(err, ErrArgument) {
			o.OtherSide.warnAmbiguous(name, r, o.OtherSide.custom)
			return r, err
		}
	}
	if !ok {
		return r, ErrArgument.Errorf("%s has no resource type %q: "+
			"use kubectl's names, such as deploy or deployments.apps, or --raw for keys", o.Name, name)
	}
	return r, nil
}

// readCustom reads the definitions whose names have a prefix. Those that exist come first, ordered
// by group as kubectl does, and then the deleted ones, the most recent first.
func (o *Store) readCustom(ctx context.Context, prefix string) (custom []object.Resource, err error) {
	definitions, ok := object.FindResource("customresourcedefinitions")
	if !ok {
		return nil, errors.New("custom resource definitions are unknown")
	}
	type id struct {
		key        string
		namespaced bool // a definition can be created again with another scope
	}
	newest, until := make(map[id]object.Resource), make(map[id]int64)
	s := past.Selection{Ranges: []past.Range{past.Prefix(o.Prefix + definitions.Prefix + "/" + prefix)}, Pick: past.PickOutline}
	err = o.Versions(ctx, s, func(v *past.Version) error {
		r, ok := object.CustomResource(o.DecodeEntry(v).Object)
		for _, old := range []id{{string(v.Key), false}, {string(v.Key), true}} {
			if (ok || v.Deleted) && until[old] == math.MaxInt64 {
				until[old] = v.Revision
			}
		}
		if current := (id{string(v.Key), r.Namespaced}); ok {
			newest[current], until[current] = r, math.MaxInt64
		}
		return nil
	})
	for _, one := range slices.SortedFunc(maps.Keys(newest), func(a, b id) int {
		return cmp.Or(cmp.Compare(until[b], until[a]), cmp.Compare(newest[a].Group, newest[b].Group), cmp.Compare(a.key, b.key))
	}) {
		custom = append(custom, newest[one])
	}
	return custom, err
}

// rivals returns the custom resources that kubectl might select by the name that selects chosen. It
// prefers them to a built-in short name, and to a built-in kind that the cluster does not serve.
func (o *Store) rivals(ctx context.Context, name string, chosen object.Resource) ([]object.Resource, error) {
	if _, builtin := object.FindResource(name); !builtin {
		return o.custom, nil
	}
	name = strings.ToLower(name)
	alwaysServed := !strings.Contains(chosen.Group, ".") // the core group, apps, batch and the like
	if strings.Contains(name, ".") || alwaysServed && !slices.Contains(chosen.Short, name) {
		return nil, nil
	}
	// Definitions are large, so read only those whose plural can belong to the name.
	custom, err := o.readCustom(ctx, strings.TrimSuffix(name, "y"))
	if Denied(err) {
		err = nil
	}
	return custom, err
}

// warnAmbiguous names the other custom resources that the name of a type could mean.
func (o *Store) warnAmbiguous(name string, chosen object.Resource, custom []object.Resource) {
	_, builtin := object.FindResource(name)
	var others []string
	for _, r := range custom {
		qualified := name
		if builtin { // otherwise only the built-in resource would match
			qualified += "." + r.Group
		}
		switch _, matches := object.FindResource(qualified, r); {
		case !matches:
		case r.Prefix != chosen.Prefix:
			others = append(others, r.Name+"."+r.Group)
		case r.Namespaced != chosen.Namespaced:
			o.Warn(fmt.Sprintf("%s.%s had another scope earlier; to select the objects from that time, use their keys, which begin with %s/",
				r.Name, r.Group, o.Prefix+r.Prefix))
		}
	}
	if len(others) > 0 {
		slices.Sort(others)
		o.Warn(fmt.Sprintf("%q selects %s; for another type of that name, write %s",
			name, strings.TrimSuffix(chosen.Name+"."+chosen.Group, "."), strings.Join(slices.Compact(others), " or ")))
	}
}

// Noisy reports whether a built-in resource changes all the time, and would hide the others.
func Noisy(r object.Resource) bool {
	return (r.Group == "" || r.Group == "coordination.k8s.io") && kubemeta.IsHeartbeat([]byte("/registry/"+r.Name+"/"), nil, false)
}
