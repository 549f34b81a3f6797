package inspect

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/cli/source"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/past/change"
	"github.com/keelson-io/keelson/pkg/web"
)

// classify is webWrite with the facts that need the value. It reads unmasked objects, and so
// returns only flags and times from them.
func classify(o *source.Reader, e *objects.Entry) web.Write {
	w := webWrite(o, e)
	if e.Created == e.Revision {
		w.Created = e.Time
	}
	if e.Deleted || e.Resource.Name == "" {
		return w
	}
	short := objects.Store{Options: o.Options, Prefix: o.Prefix, Keys: o.Keys, SkipManaged: true}
	now, err := short.DecodeUnmasked(e.Key, e.Value, e.Revision)
	if err != nil {
		return w
	}
	if created := parseStamp(nested.String(now.Fields, "metadata", "creationTimestamp")); !created.IsZero() {
		w.Created = created
	}
	w.DeletionBegan = change.DeletionBegan(now.Fields)
	w.Terminating = !w.DeletionBegan.IsZero()
	if w.Quiet || e.Before == nil || e.Created == e.Revision {
		return w
	}
	if before, err := short.DecodeUnmasked(e.Key, e.Before, e.Revision); err == nil {
		fields := change.Compare(before.Fields, now.Fields)
		w.StatusOnly = len(fields) > 0 && !slices.ContainsFunc(fields, func(f change.Field) bool { return !objects.InStatus(f.Path) })
	}
	return w
}

// parseStamp is the inverse of FormatTime. It returns zero for any other text.
func parseStamp(text string) time.Time {
	at, _ := time.Parse(time.RFC3339, text)
	return at
}

// webChange describes a version as keelson log does.
func webChange(o *source.Reader, e *objects.Entry) web.Change {
	c := web.Change{Write: classify(o, e)}
	line := o.LineOf(e)
	if !c.StatusOnly {
		line.DropStatus()
	}
	c.At, c.After, c.Until = parseStamp(line.Time), parseStamp(line.After), parseStamp(line.Until)
	c.By, c.Text = strings.Join(line.By, ", "), line.Describe(3)
	return c
}

// Describe implements web.Place. It reads the history, because only that has the write times.
func (s *webSource) Describe(ctx context.Context, writes []web.Write) ([]web.Change, error) {
	changes := make([]web.Change, len(writes))
	wanted := make(map[string][]*web.Change)
	for i, w := range writes {
		changes[i] = web.Change{Write: w, Text: "compacted"} // unless it is found
		wanted[w.Key] = append(wanted[w.Key], &changes[i])
	}
	selection := past.Selection{Ranges: []past.Range{past.Prefix("")}, Before: true}
	selection.Match = func(key []byte) bool { return wanted[string(key)] != nil }
	return changes, s.withReader(ctx, func(all *source.Reader) error {
		managers := all.NewManagerHistory()
		return all.Versions(ctx, selection, func(v *past.Version) error {
			e := managers.Parse(v)
			for _, c := range wanted[string(v.Key)] {
				if c.Revision == v.Revision {
					*c = webChange(all, e)
				}
			}
			return nil
		})
	})
}

// The page of an object shows at most this many versions, and this many status updates among them.
const (
	maxVersions      = 50
	maxStatusUpdates = 5
)

// webVersions returns the latest versions of a key, the oldest first. It omits older status
// updates, except those at the pinned revisions and those that were deleted.
func webVersions(ctx context.Context, o *source.Reader, key string, pinned ...int64) (versions []*objects.Entry, omitted bool, err error) {
	var updates []*objects.Entry // that may be omitted
	managers := o.NewManagerHistory()
	err = o.Versions(ctx, past.Selection{Ranges: []past.Range{past.Key(key)}, Before: true}, func(v *past.Version) error {
		e := managers.Parse(v)
		e.Version.Key, e.Value, e.Before = []byte(key), bytes.Clone(v.Value), bytes.Clone(v.Before)
		if n := len(updates); e.Deleted && n > 0 && updates[n-1] == versions[len(versions)-1] {
			updates = updates[:n-1]
		}
		if classify(o, e).StatusOnly && !slices.Contains(pinned, e.Revision) {
			updates = append(updates, e)
		}
		if versions = append(versions, e); len(updates) > maxStatusUpdates {
			versions = slices.DeleteFunc(versions, func(old *objects.Entry) bool { return old == updates[0] })
			updates, omitted = updates[1:], true
		}
		if len(versions) > maxVersions {
			versions, omitted = versions[1:], true
		}
		return nil
	})
	return versions, omitted, err
}

// listContents adds the deleted objects to the page of a deleted or terminating namespace.
func listContents(ctx context.Context, o *source.Reader, namespace *web.Object) error {
	// The namespace existed after the revision from, up to until. Its deletion began at began.
	from, began, until := int64(0), int64(0), int64(math.MaxInt64)
	for _, c := range namespace.Changes { // the newest first
		switch {
		case c.Deleted && c.Revision >= namespace.Shown.Revision:
			began, until = 0, c.Revision
		case c.Deleted:
			from = max(from, c.Revision)
		case c.Terminating && from == 0:
			began = c.Revision
		}
	}
	deleted := make(map[string]web.Change)
	selection := past.Selection{Ranges: []past.Range{past.Prefix(o.Prefix)}}
	selection.Match = func(key []byte) bool { return o.ParseKey(&past.Version{Key: key}).Namespace == namespace.Name }
	if err := o.Versions(ctx, selection, func(v *past.Version) error {
		revision := v.Revision
		if v.Deleted && v.Unseen != 0 { // it belongs to the namespace that existed before the gap
			revision = v.Unseen + 1
		}
		switch e := o.ParseKey(v); {
		case revision <= from || revision > until:
		case !v.Deleted:
			delete(deleted, e.Key)
		case !webWrite(o, e).Quiet:
			deleted[e.Key] = webChange(o, e)
		}
		return nil
	}); err != nil {
		return err
	}
	for _, c := range deleted {
		if c.Revision < began {
			namespace.DeletedEarlier = append(namespace.DeletedEarlier, c)
		} else {
			namespace.Contents = append(namespace.Contents, c)
		}
	}
	byName := func(a, b web.Change) int { return cmp.Compare(a.Title(), b.Title()) }
	slices.SortFunc(namespace.Contents, byName)
	slices.SortFunc(namespace.DeletedEarlier, byName)
	return nil
}
