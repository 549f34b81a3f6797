package undelete

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// Routine reports whether a tombstone, read with Selection.Before, is part of a cluster's normal
// turnover: a controller had created the object, or it was short-lived.
func Routine(store *query.Store, e *query.Entry) bool {
	if e.Brief != nil {
		return e.Brief.Turnover
	}
	last, err := store.DecodeUnmasked(e.Key, e.Before, e.Revision)
	if err != nil {
		return disposable(e) || errors.Is(err, past.ErrThinned)
	}
	return writers.IsTurnover(e.Resource, last.Fields)
}

// Recent returns the last deletion of each selected object in revision order, except routine ones.
// A namespace or definition stands for the objects that were deleted with it or before it.
func Recent(ctx context.Context, store *query.Store, s past.Selection) ([]*query.LogLine, error) {
	s.Before, s.Pick = true, past.PickDeletions
	lines, contents := make(map[string]*query.LogLine), make(map[string][]string) // keys by namespace and by resource
	err := store.Versions(ctx, s, func(v *past.Version) error {
		e := store.ParseKey(v)
		if line := lines[e.Key]; line != nil && v.Created == v.Revision {
			line.Change += "; created again"
		}
		if !v.Deleted || Routine(store, e) || len(store.Labels) > 0 && !store.SelectedBefore(e, e.Before) {
			return nil
		}
		lines[e.Key] = store.LineOf(e)
		if n := len(lines); hasContents(e.Resource) {
			for _, key := range contents[e.Name] {
				delete(lines, key)
			}
			lines[e.Key].Change += " with " + query.Count(n-len(lines), "object", "objects")
		}
		if contents[e.Namespace] = append(contents[e.Namespace], e.Key); writers.IsCustom(e.Resource) {
			contents[e.Group()] = append(contents[e.Group()], e.Key)
		}
		return nil
	})
	return slices.SortedFunc(maps.Values(lines), func(a, b *query.LogLine) int {
		return cmp.Or(cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.Name, b.Name))
	}), err
}
