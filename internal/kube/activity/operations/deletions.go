package operations

import (
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/cascade"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// deletions collects the deletions of a log, including those of controllers, through which a cascade may pass.
type deletions struct {
	all    []*cascade.Node
	latest map[string]*cascade.Node // by key
	byID   map[string]*cascade.Node // the latest with each name
}

func newDeletions() *deletions {
	return &deletions{latest: make(map[string]*cascade.Node), byID: make(map[string]*cascade.Node)}
}

// add takes the lines in order. It returns the deletion of which a line is a step, or nil.
func (d *deletions) add(l *query.LogLine) *cascade.Node {
	n, at := d.latest[l.Key()], query.ParseTime(l.Time)
	if l.Event() == writers.Created {
		for _, id := range l.Ties.Cascade.IDs {
			d.replace(id, l.Revision)
		}
		if l.Ties.Status.InProgress() { // Helm has begun to install its release again
			for _, id := range l.Ties.Cascade.Trackers {
				d.replace(id, l.Revision)
			}
		}
		delete(d.latest, l.Key())
		return nil
	}
	if n == nil && (l.Event() == writers.Deleted || l.Ties.Status.Removes()) {
		n = &cascade.Node{Ties: l.Ties.Cascade, Began: l.Revision, BeganAt: at, Ended: cascade.Pending}
		d.all, d.latest[l.Key()] = append(d.all, n), n
		for _, id := range n.IDs {
			d.byID[id] = n
		}
	}
	if n != nil && l.Removes() {
		n.Ended, n.EndedAt = l.Revision, at
		delete(d.latest, l.Key())
	}
	return n
}

func (d *deletions) replace(id string, revision int64) {
	if n := d.byID[id]; n != nil && n.Replaced == 0 {
		n.Replaced = revision
	}
}

// roots returns, for each deletion, the earliest one that it went with, or else itself.
func (d *deletions) roots() map[*cascade.Node]*cascade.Node {
	var account cascade.Account
	for _, n := range d.all {
		account.Add(n)
	}
	roots := make(map[*cascade.Node]*cascade.Node)
	for _, root := range d.all {
		if roots[root] != nil {
			continue
		}
		roots[root] = root
		account.Walk(root, func(n, _ *cascade.Node) bool {
			if roots[n] != nil {
				return false
			}
			roots[n] = root
			return true
		})
	}
	return roots
}
