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
	r, ok := object.FindResource(name)
	if !ok {
		custom, err := o.candidates(ctx, name)
		if err != nil {
			return r, err
		}
		r, ok = object.FindResource(name, custom...)
	}
	if !ok && o.OtherSide != nil {
		if r, err := o.OtherSide.FindResource(ctx, name); !errors.Is(err, ErrArgument) {
			custom, _ := o.OtherSide.candidates(ctx, name) // they have just been read
			o.OtherSide.warnAmbiguous(name, r, custom)
			return r, err
		}
	}
	if !ok {
		return r, ErrArgument.Errorf("%s has no resource type %q: "+
			"use kubectl's names, such as deploy or deployments.apps, or --raw for keys", o.Name, name)
	}
	return r, nil
}

// candidates returns the custom resources that a name may mean. The name of a definition means only that one.
func (o *Store) candidates(ctx context.Context, name string) ([]object.Resource, error) {
	if strings.Contains(name, ".") {
		custom, err := o.readCustom(ctx, past.Key(o.definitionKey(strings.ToLower(name))))
		if len(custom) > 0 || err != nil && !Denied(err) {
			return custom, err
		}
	}
	return o.readCustom(ctx, past.Prefix(o.definitionKey("")))
}

func (o *Store) definitionKey(name string) string {
	return o.Prefix + "apiextensions.k8s.io/customresourcedefinitions/" + name
}

// readCustom reads the definitions in a range, once. Those that exist come first, ordered
// by group as kubectl does, and then the deleted ones, the most recent first.
func (o *Store) readCustom(ctx context.Context, keys past.Range) (custom []object.Resource, err error) {
	if custom, ok := o.custom[keys]; ok {
		return custom, nil
	}
	type id struct {
		key        string
		namespaced bool // a definition can be created again with another scope
	}
	newest, until := make(map[id]object.Resource), make(map[id]int64)
	unneeded := append([]string{"metadata", "status"}, SchemaPaths...)
	err = o.Versions(ctx, past.Selection{Ranges: []past.Range{keys}, Pick: past.PickOutline}, func(v *past.Version) error {
		r, ok := object.CustomResource(o.PeekWithout(v, unneeded...).Object)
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
	if err != nil {
		return nil, err
	}
	for _, one := range slices.SortedFunc(maps.Keys(newest), func(a, b id) int {
		return cmp.Or(cmp.Compare(until[b], until[a]), cmp.Compare(newest[a].Group, newest[b].Group), cmp.Compare(a.key, b.key))
	}) {
		custom = append(custom, newest[one])
	}
	if o.custom == nil {
		o.custom = make(map[past.Range][]object.Resource)
	}
	o.custom[keys] = custom
	return custom, nil
}

// rivals returns the custom resources that kubectl might select by the name that selects chosen. It
// prefers them to a built-in short name, and to a built-in kind that the cluster does not serve.
func (o *Store) rivals(ctx context.Context, name string, chosen object.Resource) ([]object.Resource, error) {
	if _, builtin := object.FindResource(name); !builtin {
		return o.candidates(ctx, name)
	}
	name = strings.ToLower(name)
	alwaysServed := !strings.Contains(chosen.Group, ".") // the core group, apps, batch and the like
	if strings.Contains(name, ".") || alwaysServed && !slices.Contains(chosen.Short, name) {
		return nil, nil
	}
	// Definitions are large, so read only those whose plural can belong to the name.
	custom, err := o.readCustom(ctx, past.Prefix(o.definitionKey(strings.TrimSuffix(name, "y"))))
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
