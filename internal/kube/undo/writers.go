package undo

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/pkg/past"
)

var errGap = errors.New("some of its changes are missing from the history, so their writers are unknown")

// attribute returns the differences that the requested writers have begun, each from just before their first change.
func (p *planner) attribute(ctx context.Context, all differences) (differences, error) {
	s := past.Selection{Ranges: []past.Range{past.Prefix(p.Prefix)}, Before: true, Pick: past.PickEdits, After: p.Revision}
	s.Match = func(key []byte) bool { return all[string(key)] != nil }
	theirs, unattributed, managers := make(differences), make(differences), p.NewManagerHistory()
	intact := make(map[string]*past.Version) // before the last change without a writer, such as a deletion
	err := p.Versions(ctx, s, func(v *past.Version) error {
		if max(v.Revision, v.ThinnedUntil) <= p.Revision {
			return nil
		}
		key, line := string(v.Key), p.LineOf(managers.Parse(v))
		d := all[key]
		if len(line.By) == 0 && !v.Deleted && recordOf(d) != (release{}) {
			line.By = []string{"helm"}
		}
		switch {
		case d.err != nil, v.Thinned > 0, v.Unseen != 0:
			d.err, theirs[key] = cmp.Or(d.err, errGap), d
		case !line.IsEdit():
		case p.By.Match(line.By...) && theirs[key] == nil:
			// A creation after a deletion is a replacement, as by kubectl replace --force or a hook of Helm.
			theirs[key] = p.decode(&difference{Entry: d.Entry, earlier: cmp.Or(versionBefore(d, v), intact[key]), latest: d.latest})
		case p.By.Match(line.By...), objects.OnlyControllers(line.By):
		case theirs[key] != nil:
			text := fmt.Sprintf("conflict with a later change by %s at revision %d (%s)", objects.WriterText(line.By), v.Revision, line.Describe(3))
			theirs[key].conflict = cmp.Or(theirs[key].conflict, text)
		case len(line.By) == 0:
			unattributed[key] = d
			if before := versionBefore(d, v); before != nil && !terminating(p.Peek(before).Object.Fields) {
				intact[key] = before
			}
		}
		return nil
	})
	for _, d := range unattributed.sorted() {
		if theirs[d.Key] == nil && !d.routine() {
			p.leave(Unattributed, d, d.event())
		}
	}
	return theirs, err
}

// versionBefore returns what a version of d has replaced, or nil.
func versionBefore(d *difference, v *past.Version) *past.Version {
	if v.Before == nil {
		return nil
	}
	return &past.Version{Key: []byte(d.Key), Value: bytes.Clone(v.Before), Revision: v.Revision - 1, Created: cmp.Or(d.earlier, v).Created}
}
