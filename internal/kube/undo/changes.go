package undo

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/past/change"
)

// difference is a key that was written since the requested revision.
type difference struct {
	*objects.Entry                // only the key
	earlier, latest *past.Version // nil if there is no object

	// Set by decode. An object that is absent or unreadable is nil.
	then, now map[string]any
	err       error // why one of them is unknown
	decoded   bool

	conflict string // a later change by someone else
	scaling  scaling
}

func (d *difference) title() string {
	e := *d.Entry
	e.Object.Fields = d.either()
	return e.FullTitle()
}

// either returns the newest known object.
func (d *difference) either() map[string]any {
	if d.now != nil {
		return d.now
	}
	return d.then
}

// replaced reports whether the object was deleted and created again.
func (d *difference) replaced() bool {
	return d.then != nil && d.now != nil && uidOf(d.then) != uidOf(d.now)
}

// differences are indexed by key.
type differences map[string]*difference

func (all differences) sorted() []*difference {
	return slices.SortedFunc(maps.Values(all), func(a, b *difference) int { return cmp.Compare(a.Key, b.Key) })
}

var errNewer = errors.New("it has fields that this release of keelson does not know")

func (p *planner) decode(d *difference) *difference {
	if d.decoded {
		return d
	}
	read := func(v *past.Version) map[string]any {
		if v == nil {
			return nil
		}
		e := p.Peek(v)
		d.err = cmp.Or(d.err, e.Err)
		if slices.ContainsFunc(e.Object.Unknown, func(path string) bool { return !objects.InStatus(path) }) {
			d.err = cmp.Or(d.err, errNewer)
		}
		return e.Object.Fields
	}
	d.then, d.now, d.decoded = read(d.earlier), read(d.latest), true
	if terminating(d.then) { // its deletion was already decided
		d.earlier, d.then = nil, nil
	}
	return d
}

// objectsIn selects a namespace with its objects, or with "", all objects.
func (p *planner) objectsIn(namespace string) past.Selection {
	return past.Selection{Ranges: []past.Range{past.Prefix(p.Prefix)}, Match: func(key []byte) bool {
		e := p.ParseKey(&past.Version{Key: key})
		inside := namespace == "" || e.Namespace == namespace || e.Resource.Kind == "Namespace" && e.Name == namespace
		return inside && e.Resource.Name != "" && !objects.Noisy(e.Resource)
	}}
}

// scope returns the namespace to read for an object of the given one.
func (p *planner) scope(namespace string) string {
	if p.AllNamespaces {
		return ""
	}
	return namespace
}

// changesIn is compare for a namespace, or with "", for the cluster.
func (p *planner) changesIn(ctx context.Context, namespace string) (_ differences, err error) {
	if namespace = p.scope(namespace); p.around[namespace] == nil {
		p.around[namespace], err = p.compare(ctx, p.objectsIn(namespace))
	}
	return p.around[namespace], err
}

// compare returns the selected keys that were written since the revision.
func (p *planner) compare(ctx context.Context, s past.Selection) (differences, error) {
	all, unchanged := make(differences), make(map[string]bool)
	add := func(v *past.Version) (*difference, *past.Version) {
		v = &past.Version{Key: bytes.Clone(v.Key), Value: bytes.Clone(v.Value), Revision: v.Revision, Created: v.Created}
		if all[string(v.Key)] == nil {
			all[string(v.Key)] = &difference{Entry: p.ParseKey(&past.Version{Key: v.Key})}
		}
		return all[string(v.Key)], v
	}
	err := p.Live(ctx, s, 0, func(v *past.Version) error {
		if v.Revision <= p.Revision {
			unchanged[string(v.Key)] = true
			return nil
		}
		d, v := add(v)
		d.latest = v
		return nil
	})
	if err != nil {
		return nil, err
	}
	s.Thinned = true
	return all, p.Live(ctx, s, p.Revision, func(v *past.Version) error {
		if !unchanged[string(v.Key)] {
			d, v := add(v)
			d.earlier = v
		}
		return nil
	})
}

// selectChanges selects the differences that the request names.
func (p *planner) selectChanges(ctx context.Context) (err error) {
	var all differences
	if len(p.Targets) == 0 {
		all, err = p.changesIn(ctx, p.Namespace)
	} else {
		all, err = p.compare(ctx, p.Targets.Selection())
	}
	if err != nil {
		return err
	}
	if err := p.checkNames(ctx, all); err != nil {
		return err
	}
	p.selected = make(differences)
	return p.add(ctx, all, func(d *difference) bool {
		matches := func(fields map[string]any) bool {
			return fields != nil && p.Labels.Matches(object.Object{Fields: fields})
		}
		return d.Resource.Name != "" && !objects.Noisy(d.Resource) && (p.decode(d).err != nil || matches(d.then) || matches(d.now))
	})
}

// checkNames tells a mistyped name from an object that has not changed.
func (p *planner) checkNames(ctx context.Context, changed differences) error {
	named := p.Targets
	if len(named) == 0 && len(changed) == 0 && !p.AllNamespaces {
		named = objects.Targets{{Range: past.Key(p.Prefix + "namespaces/" + p.Namespace), Label: fmt.Sprintf("namespace %q", p.Namespace)}}
	}
	for _, t := range named {
		if !t.Single() || changed[t.From] != nil {
			continue
		}
		found := false
		if err := p.Versions(ctx, past.Selection{Ranges: []past.Range{t.Range}, Pick: past.PickOutline}, func(*past.Version) error {
			found = true
			return nil
		}); err != nil {
			return err
		}
		if !found {
			return fmt.Errorf("not found: %s", t.Label)
		}
	}
	return nil
}

// add selects the wanted differences, as far as the requested writers have made them.
func (p *planner) add(ctx context.Context, all differences, wanted func(*difference) bool) (err error) {
	all = maps.Clone(all)
	maps.DeleteFunc(all, func(_ string, d *difference) bool { return !wanted(d) })
	if len(p.By) > 0 && len(all) > 0 {
		all, err = p.attribute(ctx, all)
	}
	maps.Copy(p.selected, all)
	return err
}

func uidOf(fields map[string]any) string { return nested.String(fields, "metadata", "uid") }

func ownersOf(fields map[string]any) []any { return nested.List(fields, "metadata", "ownerReferences") }

func terminating(fields map[string]any) bool { return !change.DeletionBegan(fields).IsZero() }
