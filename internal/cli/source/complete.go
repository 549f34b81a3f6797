package source

import (
	"context"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// CompleteObject offers types, and the names for TYPE/NAME and TYPE NAME.
func (o *Flags) CompleteObject(ctx context.Context, args []string, typed string) (words []string) {
	kind, _, slash := strings.Cut(typed, "/")
	switch {
	case o.IsKey(typed):
		return nil
	case slash:
		for _, name := range o.names(ctx, kind) {
			words = append(words, kind+"/"+name)
		}
		return words
	case len(args) > 0 && !strings.Contains(args[0], "/"):
		return o.names(ctx, args[0])
	}
	for _, r := range object.Resources() {
		words = append(words, r.Name)
	}
	return append(words, o.names(ctx, "customresourcedefinitions")...)
}

// CompleteNamespace offers the values of -n.
func (o *Flags) CompleteNamespace(ctx context.Context, _ []string, _ string) []string {
	return o.names(ctx, "namespaces")
}

// names returns as many names of objects as it finds in time, including deleted ones. It asks only a server:
// opening other data takes long, and can recover a database.
func (o *Flags) names(ctx context.Context, kind string) (names []string) {
	if o.Access.Complete(o.cmd, o.environ) != nil {
		return nil
	}
	o.Access.DialTimeout = cli.CompletionTimeout
	from, _ := o.sources(ctx) // without them, there is nothing to offer
	i := slices.IndexFunc(from, func(p part) bool { return p.Kind == cli.KindServer })
	if i < 0 {
		return nil
	}
	all, err := o.openSources(ctx, from[i:i+1], true)
	if err != nil {
		return nil
	}
	defer func() { _ = all.Close() }()
	what, err := all.Find(ctx, []string{kind})
	if err != nil || kind == query.AllKinds {
		return nil
	}
	keys := past.Selection{Ranges: what.Selection().Ranges, Pick: past.PickOutline, Match: func(key []byte) bool {
		names = append(names, all.ParseKey(&past.Version{Key: key}).Name)
		return false // so no value is read
	}}
	ignore := func(*past.Version) error { return nil }
	if all.Live(ctx, keys, 0, ignore) == nil {
		_ = all.Versions(ctx, keys, ignore)
	}
	return names
}
