package query

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/history/past"
)

// Group returns the qualified name of the entry's resource, or else how its key begins.
func (e *Entry) Group() string {
	switch {
	case e.Resource.Name == "":
		parts := strings.SplitAfterN(e.Key, "/", 4)
		return cmp.Or(strings.Join(parts[:len(parts)-1], ""), "keys without /")
	case e.Resource.Group != "":
		return e.Resource.Name + "." + e.Resource.Group
	}
	return e.Resource.Name
}

// Amount counts versions and their bytes. Old ones were replaced or deleted.
type Amount struct{ Count, Bytes, OldCount, OldBytes, Growth int64 }

func (a Amount) plus(b Amount) Amount {
	return Amount{a.Count + b.Count, a.Bytes + b.Bytes, a.OldCount + b.OldCount, a.OldBytes + b.OldBytes, a.Growth + b.Growth}
}

// Usage has an amount for each pair of names, such as a resource and a namespace.
type Usage map[[2]string]Amount

func (u Usage) add(first, second string, a Amount) {
	names := [2]string{first, second}
	u[names] = u[names].plus(a)
}

// Top calls row with the n largest amounts, by growth if they have any, the sum of the others, and the total. n = 0 means all.
func (u Usage) Top(n int, row func(first, second string, a Amount)) {
	largest := slices.SortedFunc(maps.Keys(u), func(a, b [2]string) int {
		return cmp.Or(cmp.Compare(u[b].Growth, u[a].Growth), cmp.Compare(u[b].Bytes+u[b].OldBytes, u[a].Bytes+u[a].OldBytes), slices.Compare(a[:], b[:]))
	})
	n = cmp.Or(n, len(u))
	var rest, total Amount
	for i, names := range largest {
		if total = total.plus(u[names]); i < n {
			row(escape(names[0]), escape(names[1]), u[names])
		} else {
			rest = rest.plus(u[names])
		}
	}
	if n < len(u) {
		row(fmt.Sprintf("… %d more", len(u)-n), "", rest)
	}
	row("all", "", total)
}

// Breakdown says what a Usage counts, and how finely.
type Breakdown struct {
	Namespace string // empty: all keys
	Objects   bool   // name objects, not their groups
}

// name returns the name under which a key is counted, or "" if it is not.
func (b Breakdown) name(e *Entry) string {
	switch {
	case b.Namespace != "" && e.Namespace != b.Namespace:
		return ""
	case b.Objects:
		return e.Title()
	}
	return e.Group()
}

func (o *Store) selectionOf(b Breakdown) past.Selection {
	s := past.In(past.Prefix(""))
	if b.Namespace != "" {
		s.Match = func(key []byte) bool { return o.ParseKey(&past.Version{Key: key}).Namespace == b.Namespace }
	}
	return s
}

func sizeOf(v *past.Version) int64 {
	if v.Brief != nil {
		return int64(len(v.Key)) + v.Brief.Size
	}
	return int64(len(v.Key) + len(v.Value))
}

// Sizes returns what fills the store, by name and namespace. Unless since is 0, it counts the old versions and the growth since
// that revision. It keeps only a hash and a size of each key in memory.
func (o *Store) Sizes(ctx context.Context, b Breakdown, since int64) (Usage, error) {
	usage, live, seed := make(Usage), make(map[uint64]int64), maphash.MakeSeed()
	count := func(v *past.Version) error {
		e := o.ParseKey(v)
		name := b.name(e)
		if name == "" {
			return nil
		}
		key, size := maphash.Bytes(seed, v.Key), sizeOf(v)
		before, existed := live[key]
		if v.Thinned > 0 { // its size is unknown
			size = before
		}
		a := Amount{Count: 1, Bytes: size, OldCount: max(v.Thinned-1, 0)}
		live[key] = size
		if v.Deleted {
			a = Amount{OldCount: 1, OldBytes: size}
			delete(live, key)
		}
		if existed {
			a = a.plus(Amount{Count: -1, Bytes: -before, OldCount: 1, OldBytes: before})
		}
		if since != 0 && v.Revision > since && (!existed || before != 0) && !Noisy(e.Resource) { // the history lacks noise
			a.Growth = a.Bytes
		}
		usage.add(name, e.Namespace, a)
		return ctx.Err()
	}
	s := o.selectionOf(b)
	if since != 0 {
		s.Thinned, s.After, s.Pick = true, since, past.PickIndex
		if err := o.Live(ctx, s, since, count); err != nil {
			return nil, err
		}
	}
	return usage, o.Versions(ctx, s, func(v *past.Version) error {
		if v.Revision <= since {
			return nil
		}
		return count(v)
	})
}

// Writes returns what was written since a time or the start of the history, by program and name, and the known times of those writes.
func (o *Store) Writes(ctx context.Context, b Breakdown, since time.Time) (usage Usage, first, last time.Time, err error) {
	_, compacted := o.Revisions()
	usage, managers := make(Usage), o.NewManagerHistory()
	s := o.selectionOf(b)
	s.Before, s.Pick, s.Since = true, past.PickWrites, since
	if b.Objects || !since.IsZero() { // a tally has neither single keys nor single times
		s.Pick = past.PickIndex
	} else {
		s.Match = nil // the history does not list the keys of heartbeats, of which it has only tallies
	}
	err = o.Versions(ctx, s, func(v *past.Version) error {
		t, e := v.Tally, o.ParseKey(v)
		name := b.name(e)
		switch {
		case name == "":
			return nil
		case t != nil:
		case v.Revision <= compacted, v.Thinned > 0 && s.Pick == past.PickWrites:
			return nil // it may have been written at any time, or is in a tally
		case v.Brief != nil:
			t = &past.Tally{Writer: v.Brief.Writer, Count: max(v.Thinned, 1), Bytes: sizeOf(v), First: v.Time, Last: v.Time}
		default:
			c := o.changeOf(managers.Parse(v))
			t = &past.Tally{Writer: strings.Join(c.By, ","), Count: max(v.Thinned, 1), Bytes: sizeOf(v), First: c.At, Last: c.At}
		}
		if !t.Last.IsZero() && t.Last.Before(since.Truncate(time.Second)) {
			return nil
		}
		if !t.First.IsZero() && (first.IsZero() || t.First.Before(first)) {
			first = t.First
		}
		if t.Last.After(last) {
			last = t.Last
		}
		if b.Objects {
			name = e.FullTitle()
		}
		usage.add(cmp.Or(t.Writer, unknown), name, Amount{Count: t.Count, Bytes: t.Bytes})
		return ctx.Err()
	})
	return usage, first, last, err
}
