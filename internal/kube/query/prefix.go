package query

import (
	"context"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// OtherPrefixes returns the prefixes outside the current one that have keys of built-in resources.
// With instead, it also looks below the current one, but returns nothing if that has objects.
func (o *Store) OtherPrefixes(ctx context.Context, instead bool) ([]string, error) {
	r, ranges := o.Reader, []past.Range{past.Prefix(o.Prefix), past.Prefix("/")}
	if restricted, ok := r.(*restrictedReader); ok {
		r, ranges = restricted.Reader, restricted.readable
	}
	// Match sees every key without its value being read. Only cancelling ends that scan early.
	scan, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	found, current := make(map[string]bool), false
	match := func(key []byte) bool {
		if rest, ok := strings.CutPrefix(string(key), o.Prefix); ok && instead && !current {
			if _, _, _, current = object.ParseKey(rest); current {
				stop(past.ErrEnough)
			}
		}
		if prefix, ok := PrefixOf(string(key)); ok && !current {
			found[prefix] = true
		}
		return false
	}
	err := r.Live(scan, past.Selection{Ranges: ranges, Match: match}, 0, func(*past.Version) error { return nil })
	if current {
		return nil, nil
	}
	// Groups and OpenShift's own API server have resources with the names of built-in ones.
	return slices.DeleteFunc(slices.Sorted(maps.Keys(found)), func(prefix string) bool {
		parent, last := path.Split(prefix)
		if !instead && strings.HasPrefix(prefix+"/", o.Prefix) {
			return true
		}
		return strings.Contains(last, ".") && found[strings.TrimSuffix(parent, "/")] || last == "openshift.io" && found[parent+"kubernetes.io"]
	}), err
}

// PrefixOf returns what precedes the key of a built-in object.
func PrefixOf(key string) (string, bool) {
	if !strings.HasPrefix(key, "/") {
		return "", false
	}
	for i := range len(key) {
		if key[i] != '/' {
			continue
		}
		if r, _, _, ok := object.ParseKey(key[i+1:]); ok && r.Kind != "" {
			return key[:i], true
		}
	}
	return "", false
}

// OpenShift selects the objects that OpenShift's own API server stores under a second prefix,
// in one namespace or in all.
func (o *Store) OpenShift(namespace string) Targets {
	root, ok := strings.CutSuffix(o.Prefix, "kubernetes.io/")
	t := Target{Range: past.Prefix(root + "openshift.io/")}
	if !ok || !o.MayRead(t.From) {
		return nil
	}
	if namespace != "" {
		t.Match = func(key []byte) bool {
			parts := strings.Split(strings.TrimPrefix(string(key), t.From), "/")
			return len(parts) >= 3 && parts[len(parts)-2] == namespace
		}
	}
	return Targets{t}
}

// secondPrefix is OpenShift for the namespace that the flags select.
func (o *Store) secondPrefix() Targets {
	if o.AllNamespaces {
		return o.OpenShift("")
	}
	return o.OpenShift(o.Namespace)
}
