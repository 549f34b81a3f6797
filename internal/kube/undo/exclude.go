package undo

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/format/kubemeta"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/kube/undo/decide"
	"github.com/keelson-io/keelson/pkg/past"
)

// exclusion is a word of Request.Exclude. It excludes all that it can mean.
type exclusion struct {
	word    string
	targets query.Targets // if it is a type, or TYPE/NAME
}

func (x exclusion) matches(e *query.Entry) bool {
	return x.word == e.Name || x.targets.Match([]byte(e.Key))
}

func (o *observer) resolveExclusions(ctx context.Context) error {
	anywhere := *o.Store
	anywhere.AllNamespaces = true
	for _, word := range o.Exclude {
		targets, err := anywhere.Find(ctx, []string{word})
		if err != nil && !errors.Is(err, query.ErrArgument) {
			return err
		}
		o.excluded = append(o.excluded, exclusion{word, targets})
	}
	return nil
}

// excludes reports whether the user has excluded an object, or its namespace by name.
func (o *observer) excludes(e *query.Entry) bool {
	namespace := &query.Entry{Key: o.Prefix + "namespaces/" + e.Namespace, Name: e.Namespace}
	return slices.ContainsFunc(o.excluded, func(x exclusion) bool {
		// An object often has the name of its namespace, and nobody excludes the only one that they have selected.
		return x.matches(e) || (x.targets.Single() || x.word == e.Namespace && o.AllNamespaces) && x.matches(namespace)
	})
}

// checkExclusions refuses a word that means nothing. A typo must not widen an undo.
func (o *observer) checkExclusions(ctx context.Context) error {
	for _, x := range o.excluded {
		known, err := o.knows(ctx, x)
		if err != nil {
			return err
		}
		if !known {
			return query.ErrArgument.Errorf("cannot exclude %q: no type, object or writer has that name", x.word)
		}
	}
	return nil
}

func (o *observer) knows(ctx context.Context, x exclusion) (known bool, err error) {
	writer := writers.Names{x.word}
	if len(x.targets) > 0 && !strings.Contains(x.word, "/") || writer.Match() {
		return true, nil
	}
	for _, c := range o.changes {
		if writer.Match(c.Subject().Managers...) || slices.ContainsFunc(c.Edits, func(e decide.Edit) bool { return writer.Match(e.By...) }) {
			return true, nil
		}
	}
	if known, err = o.HasVersions(ctx, o.where(x.matches)); known || err != nil {
		return known, err
	}
	err = o.Live(ctx, past.In(past.Prefix(o.Prefix)), 0, func(v *past.Version) error {
		known = known || writer.Match(kubemeta.Read(v.Value).Managers()...)
		return nil
	})
	return known, err
}
