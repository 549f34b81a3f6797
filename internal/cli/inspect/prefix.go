package inspect

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past"
)

// keyPrefix returns the prefix of kube-apiserver's keys as kube-apiserver reads the flag: with a
// slash at both ends.
func (o *objectFlags) keyPrefix() string {
	return strings.TrimSuffix(path.Join("/", o.prefix), "/") + "/"
}

// detectPrefix selects the only prefix with Kubernetes objects, if --etcd-prefix is not given
// and the default has none. It closes the reader if it fails.
func (o *objectReader) detectPrefix(ctx context.Context, cmd *cobra.Command) error {
	args := o.flags.arguments()
	if cmd.Flags().Changed("etcd-prefix") || o.flags.raw || len(args) > 0 && len(o.flags.namedKeys()) == len(args) {
		return nil
	}
	objects := "objects"
	if o.readable != nil {
		objects += " that this user may read"
	}
	found, err := o.otherPrefixes(ctx, true)
	switch {
	case err != nil:
		return errors.Join(err, o.Close())
	case len(found) == 1:
		o.flags.prefix, o.prefix = found[0], found[0]+"/"
		cli.Notef(cmd, "using --etcd-prefix=%s, the only prefix with Kubernetes %s", escape(cmp.Or(found[0], "/")), objects)
	case len(found) > 1:
		cli.Warnf(cmd, "there are no %s under %s; select one of %d other prefixes with --etcd-prefix, such as %s",
			objects, o.prefix, len(found), escape(strings.Join(found[:min(len(found), 5)], ", ")))
	}
	return nil
}

// otherPrefixes returns the prefixes outside the current one that have keys of built-in resources.
// With instead, it also looks below the current one, but returns nothing if that has objects.
func (o *objectReader) otherPrefixes(ctx context.Context, instead bool) ([]string, error) {
	r, ranges := o.Reader, []past.Range{past.Prefix(o.prefix), past.Prefix("/")}
	if restricted, ok := r.(*restrictedReader); ok {
		r, ranges = restricted.Reader, restricted.readable
	}
	// Match sees every key without its value being read. Only cancelling ends that scan early.
	scan, stop := context.WithCancel(ctx)
	defer stop()
	found, current := make(map[string]bool), false
	match := func(key []byte) bool {
		if rest, ok := strings.CutPrefix(string(key), o.prefix); ok && instead && !current {
			if _, _, _, current = object.ParseKey(rest); current {
				stop()
			}
		}
		if prefix, ok := prefixOf(string(key)); ok && !current {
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
		if !instead && strings.HasPrefix(prefix+"/", o.prefix) {
			return true
		}
		return strings.Contains(last, ".") && found[strings.TrimSuffix(parent, "/")] || last == "openshift.io" && found[parent+"kubernetes.io"]
	}), err
}

// prefixOf returns what precedes the key of a built-in object.
func prefixOf(key string) (string, bool) {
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

// openShift selects the objects that OpenShift's own API server stores under a second prefix,
// in one namespace or in all.
func (o *objectReader) openShift(namespace string) targets {
	root, ok := strings.CutSuffix(o.prefix, "kubernetes.io/")
	t := target{Range: past.Prefix(root + "openshift.io/")}
	if !ok || !o.mayRead(t.From) {
		return nil
	}
	if namespace != "" {
		t.match = func(key []byte) bool {
			parts := strings.Split(strings.TrimPrefix(string(key), t.From), "/")
			return len(parts) >= 3 && parts[len(parts)-2] == namespace
		}
	}
	return targets{t}
}

// secondPrefix is openShift for the namespace that the flags select.
func (o *objectReader) secondPrefix() targets {
	if o.flags.allNamespaces {
		return o.openShift("")
	}
	return o.openShift(o.flags.namespace)
}

// mayRead reports whether the user may read a key.
func (o *objectReader) mayRead(key string) bool {
	return o.readable == nil || slices.ContainsFunc(o.readable, func(part past.Range) bool { return part.Has([]byte(key)) })
}
