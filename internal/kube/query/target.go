package query

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// Target is the set of keys that an argument selects.
type Target struct {
	past.Range
	Match func(key []byte) bool // selects keys in the range; nil: all
	Label string                // what an error names if nothing is found; empty: no error

	namespaced bool // it depends on --namespace
}

// Matches reports whether the target selects a key.
func (t Target) Matches(key []byte) bool { return t.Has(key) && (t.Match == nil || t.Match(key)) }

// Targets are the targets of a command.
type Targets []Target

// Selection selects the keys of all targets.
func (t Targets) Selection() past.Selection {
	s := past.Selection{}
	for _, one := range t {
		s.Ranges = append(s.Ranges, one.Range)
		if one.Match != nil {
			s.Match = t.Match
		}
	}
	return s
}

// Match reports whether any target selects a key.
func (t Targets) Match(key []byte) bool {
	return slices.ContainsFunc(t, func(one Target) bool { return one.Matches(key) })
}

// Single reports whether the target is one object or key.
func (t Target) Single() bool { return t.Label != "" && t.Match == nil }

// Single reports whether the targets are one object or key.
func (t Targets) Single() bool { return len(t) == 1 && t[0].Single() }

// Namespaced reports whether any target depends on --namespace.
func (t Targets) Namespaced() bool {
	return slices.ContainsFunc(t, func(one Target) bool { return one.namespaced })
}

// AllKinds is the argument for all kinds.
const AllKinds = "all"

// IsKey reports whether an argument names keys, not objects.
func (o Options) IsKey(arg string) bool { return o.Raw || strings.HasPrefix(arg, "/") }

// Find parses arguments as kubectl does (TYPE, TYPE NAME…, TYPE,TYPE, TYPE/NAME…), and
// also keys.
func (o *Store) Find(ctx context.Context, args []string) (Targets, error) {
	var all Targets
	for i, arg := range args {
		var err error
		var found []Target
		kind, name, slash := strings.Cut(arg, "/")
		switch {
		case o.IsKey(arg):
			found = []Target{KeyTarget(arg)}
		case slash && (kind == "" || name == "" || strings.Contains(name, "/")):
			err = ErrArgument.Errorf("%q is not the name of an object: write TYPE/NAME, or a key that begins with /, or use --raw", arg)
		case slash:
			found, err = o.kindTargets(ctx, kind, name)
		case i > 0 && arg == "": // an unset variable must not select all objects
			err = ErrArgument.Errorf("the name of an object is empty")
		case i > 0 && strings.Contains(args[0], "/"):
			err = ErrArgument.Errorf("%q is not the name of an object: write TYPE/NAME for each object", arg)
		case i > 0:
			found, err = o.kindTargets(ctx, args[0], arg)
		case len(args) == 1:
			found, err = o.kindTargets(ctx, arg, "")
		}
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// FindOrDefault is Find with a default: all objects except noisy ones, or with --raw all
// keys.
func (o *Store) FindOrDefault(ctx context.Context, args []string) (Targets, error) {
	switch {
	case len(args) > 0:
		return o.Find(ctx, args)
	case o.Raw:
		return Targets{KeyTarget("")}, nil
	}
	t := o.allTarget()
	match := t.Match
	t.Match = func(key []byte) bool {
		r, _, _, ok := object.ParseKey(strings.TrimPrefix(string(key), o.Prefix))
		return ok && !Noisy(r) && (match == nil || match(key))
	}
	return append(Targets{t}, o.secondPrefix()...), nil
}

// KeyTarget returns the target for a plain key.
func KeyTarget(key string) Target {
	if begin, ok := strings.CutSuffix(key, "*"); ok || key == "" || strings.HasSuffix(key, "/") {
		return Target{Range: past.Prefix(begin)}
	}
	return Target{Range: past.Key(key), Label: fmt.Sprintf("key %q", key)}
}

// kindTargets returns the targets for all objects of some kinds or, with a name, for one
// object of each kind.
func (o *Store) kindTargets(ctx context.Context, kinds, name string) (found []Target, err error) {
	for kind := range strings.SplitSeq(kinds, ",") {
		if kind == AllKinds && name == "" {
			found = append(append(found, o.allTarget()), o.secondPrefix()...)
			continue
		}
		r, err := o.FindResource(ctx, kind)
		if err != nil {
			return nil, err
		}
		rivals, err := o.rivals(ctx, kind, r)
		if err != nil {
			return nil, err
		}
		o.warnAmbiguous(kind, r, rivals)
		found = append(found, o.resourceTarget(r, name))
	}
	return found, nil
}

// allTarget returns the target for all objects of the namespace, or with
// --all-namespaces for all objects.
func (o *Store) allTarget() Target {
	t := Target{Range: past.Prefix(o.Prefix), namespaced: !o.AllNamespaces}
	if !o.AllNamespaces {
		t.Match = func(key []byte) bool {
			_, namespace, _, ok := object.ParseKey(strings.TrimPrefix(string(key), o.Prefix))
			return ok && namespace == o.Namespace
		}
	}
	return t
}

func (o *Store) resourceTarget(r object.Resource, name string) Target {
	within, called := o.Prefix+r.Prefix+"/", r.Name
	if r.Group != "" {
		called += "." + r.Group
	}
	switch {
	case name == "" && (o.AllNamespaces || !r.Namespaced):
		return Target{Range: past.Prefix(within)}
	case name == "":
		return Target{Range: past.Prefix(within + o.Namespace + "/"), namespaced: true}
	case !r.Namespaced:
		return Target{Range: past.Key(within + name), Label: fmt.Sprintf("%s %q", called, name)}
	case o.AllNamespaces:
		return Target{
			Range: past.Prefix(within), Label: fmt.Sprintf("%s %q in any namespace", called, name),
			Match: func(key []byte) bool { return strings.HasSuffix(string(key), "/"+name) },
		}
	}
	return Target{
		Range: past.Key(within + o.Namespace + "/" + name), namespaced: true,
		Label: fmt.Sprintf("%s %q in the namespace %s", called, name, o.Namespace),
	}
}
