package webdata

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/kube/undelete"
	"github.com/keelson-io/keelson/internal/web"
)

// Object returns the page of a key; see web.Place. sourceFlags make a command read the same store.
func Object(ctx context.Context, all *query.Store, key string, revision, against int64, sourceFlags string) (*web.Object, error) {
	pinned, err := neighbors(ctx, all, key, revision)
	if err != nil {
		return nil, err
	}
	versions, omitted, err := latestVersions(ctx, all, key, append(pinned, against))
	if err != nil {
		return nil, err
	}
	if len(versions) == 0 {
		return nil, query.ErrNotStored.Errorf("%w: no version of %s is stored; if there were any, they are compacted, and a backup may have them (--from)",
			web.ErrNotFound, key)
	}
	last := len(versions) - 1
	shown := last
	if revision != 0 {
		shown = versionAt(versions, revision)
	}
	if shown < 0 {
		return nil, fmt.Errorf("%w: revision %d of %s is not stored; it may be compacted", web.ErrNotFound, revision, key)
	}
	restored := undelete.LastIntact(all, versions, shown)
	o := &web.Object{More: omitted, Command: command(versions[restored], undelete.Suggest(all, versions, restored), sourceFlags)}
	for i, e := range versions {
		c := changeOf(all, e)
		if i == shown {
			o.Item, o.Shown = c.Item, c
		}
		o.Changes = append(o.Changes, c)
	}
	slices.Reverse(o.Changes)
	if o.Resource == "namespaces" && (o.Shown.Deleted || o.Shown.Terminating) {
		if err := listContents(ctx, all, o); err != nil {
			return nil, err
		}
	}
	earlier := beforeEdit(o, versions[shown].Created, revision != 0)
	for _, changes := range [][]web.Change{o.Changes, o.Contents, o.DeletedEarlier} {
		if err := nameUsers(ctx, all, changes); err != nil {
			return nil, err
		}
	}
	text := shown
	if versions[shown].Deleted {
		text--
	}
	if text < 0 {
		o.Text = "The content before the deletion is compacted. A backup may have it: keelson web --from=backup.db\n"
		return o, nil
	}
	if against == 0 {
		o.Text, err = textOf(all, versions[text])
		if restored != shown && o.Command != "" {
			o.Text = fmt.Sprintf("# This value is damaged. The command restores revision %d, the last intact version.\n%s",
				versions[restored].Revision, o.Text)
		}
		if against = earlier; against == 0 || err != nil {
			return o, err
		}
	}
	other := versionAt(versions, against)
	if other < 0 || versions[other].Deleted {
		return nil, fmt.Errorf("%w: revision %d of %s has no content", web.ErrNotFound, against, key)
	}
	o.Against = against
	before, after, err := all.DiffTexts(all.Peek(&versions[other].Version), all.Peek(&versions[text].Version))
	o.Before, o.After = string(before), string(after)
	return o, err
}

// beforeEdit returns the revision to compare the shown version with: the previous one, or unless the reader has chosen
// the version, the one before the latest change that is not known to be a controller's. It is 0 for a new or deleted object.
func beforeEdit(o *web.Object, created int64, chosen bool) (previous int64) {
	evidence := writers.NewEvidence()
	for i, c := range o.Changes[:max(len(o.Changes)-1, 0)] { // the newest first
		if o.Shown.Deleted || c.Revision > o.Shown.Revision || o.Changes[i+1].Revision < created {
			continue
		}
		previous = cmp.Or(previous, o.Changes[i+1].Revision)
		if chosen || !c.StatusOnly && evidence.Writer(c.By, new(writers.Subject)).Role() != writers.Controller {
			return o.Changes[i+1].Revision
		}
	}
	return previous
}

func versionAt(versions []*query.Entry, revision int64) int {
	return slices.IndexFunc(versions, func(e *query.Entry) bool { return e.Revision == revision })
}

// textOf returns the text that keelson get prints.
func textOf(o *query.Store, e *query.Entry) (string, error) {
	e = o.DecodeEntry(&e.Version)
	text, err := e.Object.YAML()
	if e.Object.Fields == nil {
		text, err = e.Text()
	}
	return string(text), err
}

// command returns the command line of a request for e, or "" if r is nil.
func command(e *query.Entry, r *undelete.Request, sourceFlags string) string {
	if r == nil {
		return ""
	}
	line := "keelson undelete " + e.Arguments()
	if r.Revision != 0 {
		line += fmt.Sprintf(" --revision=%d", r.Revision)
	}
	switch line += sourceFlags; {
	case r.Apply:
		return line + " --apply"
	case r.NoContents:
		line += " --no-contents"
	case e.Resource.Name == "secrets":
		line += " --show-secrets"
	}
	return line + " | kubectl replace -f -"
}

// The page of an object shows at most this many versions, and this many status updates among them.
const (
	maxVersions      = 50
	maxStatusUpdates = 5
)

// pinnedBefore is how many versions before a chosen one the page shows.
const pinnedBefore = 5

// neighbors returns a revision of a key with those around it, which its diff and its command need.
func neighbors(ctx context.Context, o *query.Store, key string, revision int64) (revisions []int64, err error) {
	if revision == 0 {
		return nil, nil
	}
	var next int64
	err = o.Versions(ctx, past.Selection{Ranges: []past.Range{past.Key(key)}, Pick: past.PickIndex}, func(v *past.Version) error {
		if v.Revision > revision {
			next = cmp.Or(next, v.Revision)
		} else {
			revisions = append(revisions[max(len(revisions)-pinnedBefore, 0):], v.Revision)
		}
		return nil
	})
	return append(revisions, next), err
}

// latestVersions returns the latest versions of a key and those at the pinned revisions, the oldest first. It omits older
// status updates, except those that were deleted.
func latestVersions(ctx context.Context, o *query.Store, key string, pinned []int64) (versions []*query.Entry, omitted bool, err error) {
	var updates []*query.Entry // that may be omitted
	managers := o.NewManagerHistory()
	slices.Sort(pinned)
	selection := past.Selection{Ranges: []past.Range{past.Key(key)}, Before: true, Pick: past.PickLatest, Revisions: pinned}
	err = o.Versions(ctx, selection, func(v *past.Version) error {
		if v.Brief != nil {
			omitted = true
			return nil
		}
		e := managers.Parse(v)
		e.Version.Key, e.Value, e.Before = []byte(key), bytes.Clone(v.Value), bytes.Clone(v.Before)
		if n := len(updates); e.Deleted && n > 0 && updates[n-1] == versions[len(versions)-1] {
			updates = updates[:n-1]
		}
		if classify(o, e).StatusOnly && !slices.Contains(pinned, e.Revision) {
			updates = append(updates, e)
		}
		versions = append(versions, e)
		if len(updates) > maxStatusUpdates {
			versions = slices.DeleteFunc(versions, func(old *query.Entry) bool { return old == updates[0] })
			updates, omitted = updates[1:], true
		}
		if len(versions) > maxVersions {
			oldest := slices.IndexFunc(versions, func(old *query.Entry) bool { return !slices.Contains(pinned, old.Revision) })
			versions, omitted = slices.Delete(versions, oldest, oldest+1), true
		}
		return nil
	})
	return versions, omitted, err
}

// listContents adds the deleted objects to the page of a deleted or terminating namespace.
func listContents(ctx context.Context, o *query.Store, namespace *web.Object) error {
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
	selection := past.Selection{Ranges: []past.Range{past.Prefix(o.Prefix)}, Before: true, Pick: past.PickDeletions}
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
		case !writeOf(o, e).Quiet:
			deleted[e.Key] = changeOf(o, e)
		}
		return nil
	}); err != nil {
		return err
	}
	for _, c := range deleted {
		if c.Revision >= began {
			namespace.Contents = append(namespace.Contents, c)
		} else if !c.Routine {
			namespace.DeletedEarlier = append(namespace.DeletedEarlier, c)
		}
	}
	byName := func(a, b web.Change) int { return cmp.Compare(a.Title(), b.Title()) }
	slices.SortFunc(namespace.Contents, byName)
	slices.SortFunc(namespace.DeletedEarlier, byName)
	return nil
}
