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
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/past/change"
	"github.com/keelson-io/keelson/pkg/web"
)

// classify is webWrite with the facts that need the value. It reads unmasked objects, and so
// returns only flags and times from them.
func (o *objectReader) classify(e *entry) web.Write {
	w := o.webWrite(e)
	if e.Created == e.Revision {
		w.Created = e.Time
	}
	if e.Deleted || e.resource.Name == "" {
		return w
	}
	short := objectReader{flags: o.flags, prefix: o.prefix, keys: o.keys, skipManaged: true}
	now, err := short.decodeUnmasked(e.key, e.Value, e.Revision)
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
	if before, err := short.decodeUnmasked(e.key, e.Before, e.Revision); err == nil {
		line := logLine{Change: logChanged}
		for _, f := range change.Compare(before.Fields, now.Fields) {
			line.Fields = append(line.Fields, logField{Path: f.Path})
		}
		w.StatusOnly = !line.dropStatus()
	}
	return w
}

// parseStamp is the inverse of formatTime. It returns zero for any other text.
func parseStamp(text string) time.Time {
	at, _ := time.Parse(time.RFC3339, text)
	return at
}

// webChange describes a version as keelson log does.
func (o *objectReader) webChange(e *entry) web.Change {
	c := web.Change{Write: o.classify(e)}
	line := o.lineOf(e)
	if !c.StatusOnly {
		line.dropStatus()
	}
	c.At, c.After, c.Until = parseStamp(line.Time), parseStamp(line.After), parseStamp(line.Until)
	c.By, c.Text = strings.Join(line.By, ", "), line.describe(3)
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
	return changes, s.withReader(ctx, func(all *objectReader) error {
		managers := all.newManagerHistory()
		return all.Versions(ctx, selection, func(v *past.Version) error {
			e := managers.parse(v)
			for _, c := range wanted[string(v.Key)] {
				if c.Revision == v.Revision {
					*c = all.webChange(e)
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
func (o *objectReader) webVersions(ctx context.Context, key string, pinned ...int64) (versions []*entry, omitted bool, err error) {
	var updates []*entry // that may be omitted
	managers := o.newManagerHistory()
	err = o.Versions(ctx, past.Selection{Ranges: []past.Range{past.Key(key)}, Before: true}, func(v *past.Version) error {
		e := managers.parse(v)
		e.Key, e.Value, e.Before = []byte(key), bytes.Clone(v.Value), bytes.Clone(v.Before)
		if n := len(updates); e.Deleted && n > 0 && updates[n-1] == versions[len(versions)-1] {
			updates = updates[:n-1]
		}
		if o.classify(e).StatusOnly && !slices.Contains(pinned, e.Revision) {
			updates = append(updates, e)
		}
		if versions = append(versions, e); len(updates) > maxStatusUpdates {
			versions = slices.DeleteFunc(versions, func(old *entry) bool { return old == updates[0] })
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
func (o *objectReader) listContents(ctx context.Context, namespace *web.Object) error {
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
	selection := past.Selection{Ranges: []past.Range{past.Prefix(o.prefix)}}
	selection.Match = func(key []byte) bool { return o.parseKey(&past.Version{Key: key}).namespace == namespace.Name }
	if err := o.Versions(ctx, selection, func(v *past.Version) error {
		revision := v.Revision
		if v.Deleted && v.Unseen != 0 { // it belongs to the namespace that existed before the gap
			revision = v.Unseen + 1
		}
		switch e := o.parseKey(v); {
		case revision <= from || revision > until:
		case !v.Deleted:
			delete(deleted, e.key)
		case !o.webWrite(e).Quiet:
			deleted[e.key] = o.webChange(e)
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
