// Package webdata turns a store's history and a health report into the data of the web UI.
package webdata

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/operations"
	"github.com/keelson-io/keelson/internal/kube/change"
	"github.com/keelson-io/keelson/internal/kube/kubemeta"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/kube/undelete"
	"github.com/keelson-io/keelson/internal/web"
)

// Load calls fn with the current keys and their recent versions; see web.Place.
func Load(ctx context.Context, o *query.Store, fn func(web.Write)) error {
	return o.Versions(ctx, past.Selection{Ranges: []past.Range{past.Prefix("")}, Before: true, Pick: past.PickOverview}, func(v *past.Version) error {
		w := classify(o, o.ParseKey(v))
		w.Deferred = v.Brief != nil
		fn(w)
		return ctx.Err()
	})
}

// Writes calls fn with the writes in a scope; see web.Place.
func Writes(ctx context.Context, o *query.Store, s web.Scope, fn func(web.Write)) error {
	selection := past.Selection{Ranges: []past.Range{past.Prefix("")}, Before: true, Pick: past.PickIndex, After: s.After}
	if s.Key != "" {
		selection.Ranges = []past.Range{past.Key(s.Key)}
	}
	if s.Deletions {
		selection.Pick = past.PickDeletions
	}
	if s.Match != nil {
		selection.Match = func(key []byte) bool { return s.Match(writeOf(o, o.ParseKey(&past.Version{Key: key})).Item) }
	}
	return o.Versions(ctx, selection, func(v *past.Version) error {
		if v.Revision <= s.After || s.Deletions && !v.Deleted { // a source without an index sends them anyway
			return nil
		}
		w := classify(o, o.ParseKey(v))
		w.Deferred = true
		fn(w)
		return ctx.Err()
	})
}

// Describe returns what the writes changed. It reads the history, because only that has the write times.
func Describe(ctx context.Context, all *query.Store, writes []web.Write) ([]web.Change, error) {
	changes := make([]web.Change, len(writes))
	wanted := make(map[string][]*web.Change)
	for i, w := range writes {
		changes[i] = web.Change{Write: w, Text: "compacted"} // unless it is found
		wanted[w.Key] = append(wanted[w.Key], &changes[i])
	}
	selection := past.Selection{Ranges: []past.Range{past.Prefix("")}, Before: true}
	selection.Match = func(key []byte) bool { return wanted[string(key)] != nil }
	if slices.ContainsFunc(writes, func(w web.Write) bool { return w.Deferred }) {
		selection.Ranges, selection.Match = nil, nil
		for _, w := range writes {
			selection.Ranges, selection.Revisions = append(selection.Ranges, past.Key(w.Key)), append(selection.Revisions, w.Revision)
		}
		slices.Sort(selection.Revisions)
	}
	managers := all.NewManagerHistory()
	err := all.Versions(ctx, selection, func(v *past.Version) error {
		e := managers.Parse(v)
		for _, c := range wanted[string(v.Key)] {
			if c.Revision == v.Revision {
				*c = changeOf(all, e)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return changes, nameUsers(ctx, all, changes)
}

// Watched describes an event that has just happened.
func Watched(o *query.Store, ev *clientv3.Event) web.Change {
	v := past.Version{Key: ev.Kv.Key, Revision: ev.Kv.ModRevision, Deleted: ev.Type == mvccpb.DELETE}
	if !v.Deleted {
		v.Value, v.Created = ev.Kv.Value, ev.Kv.CreateRevision
	}
	if ev.PrevKv != nil {
		v.Before = append([]byte{}, ev.PrevKv.Value...) // not nil, even if it is empty
	}
	v.Time = time.Now()
	e := o.ParseKey(&v)
	if !writeOf(o, e).Quiet && o.Audit == nil {
		return changeOf(o, e)
	}
	w := classify(o, e)
	w.Deferred = !w.Quiet // its request is not logged yet
	return web.Change{Write: w}
}

func writeOf(o *query.Store, e *query.Entry) web.Write {
	w := web.Write{Revision: e.Revision, Size: int64(len(e.Key) + len(e.Value)), Deleted: e.Deleted, Unseen: e.Unseen}
	w.Item = web.Item{Key: e.Key, Resource: e.Group(), Namespace: e.Namespace, Name: e.Name}
	if e.Resource.Name != "" {
		w.Kind = strings.TrimSuffix(e.Title(), "/"+e.Name)
		w.Quiet = query.Noisy(e.Resource) || e.Resource.Kind == "IPAddress"
	} else {
		w.Name = e.Key
		w.Quiet = strings.HasPrefix(e.Key, o.Prefix) || strings.HasPrefix(e.Key, "compact_rev_key") // kube-apiserver's own keys
	}
	return w
}

// classify is writeOf with the facts that need the value. It reads unmasked objects, and so
// returns only flags and times from them.
func classify(o *query.Store, e *query.Entry) web.Write {
	w := writeOf(o, e)
	if e.Created == e.Revision {
		w.Created = e.Time
	}
	if e.Deleted || e.Resource.Name == "" {
		w.Routine = e.Resource.Name != "" && !w.Quiet && undelete.Routine(o, e)
		return w
	}
	if e.Brief != nil {
		meta := kubemeta.Read(e.Value)
		_, status := meta.Writer(kubemeta.Meta{}, e.Time.Unix())
		w.Created, w.Terminating, w.StatusOnly = cmp.Or(meta.Created, w.Created), e.Brief.Deleting, e.Brief.Status || status
		if e.Value == nil || !meta.Created.IsZero() && !meta.Deleting {
			return w
		}
	}
	short := query.Store{Options: o.Options, Prefix: o.Prefix, Keys: o.Keys, SkipManaged: true}
	now, err := short.DecodeValue(e)
	if err != nil {
		return w
	}
	if created := query.ParseTime(nested.String(now.Fields, "metadata", "creationTimestamp")); !created.IsZero() {
		w.Created = created
	}
	w.DeletionBegan = change.DeletionBegan(now.Fields)
	w.Terminating = !w.DeletionBegan.IsZero()
	if w.Quiet || e.Before == nil || e.Created == e.Revision {
		return w
	}
	if before, err := short.DecodeBefore(e); err == nil {
		fields := change.Compare(before.Fields, now.Fields)
		w.StatusOnly = len(fields) > 0 && !slices.ContainsFunc(fields, func(f change.Field) bool { return !query.InStatus(f.Path) })
	}
	return w
}

// changeOf describes a version as keelson log does.
func changeOf(o *query.Store, e *query.Entry) web.Change {
	w, line := classify(o, e), o.LineOf(e)
	if !w.StatusOnly {
		line.DropStatus()
		line.SortFields(operations.ComparePaths)
	}
	return withLine(w, line, line.Describe(3))
}
