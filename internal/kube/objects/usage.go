package objects

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/pkg/past"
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
type Amount struct{ Count, Bytes, OldCount, OldBytes int64 }

func (a Amount) plus(b Amount) Amount {
	return Amount{a.Count + b.Count, a.Bytes + b.Bytes, a.OldCount + b.OldCount, a.OldBytes + b.OldBytes}
}

// Usage has an amount for each pair of names, such as a resource and a namespace.
type Usage map[[2]string]Amount

func (u Usage) add(first, second string, a Amount) {
	names := [2]string{first, second}
	u[names] = u[names].plus(a)
}

// Top calls row with the n largest amounts, the sum of the others, and the total. n = 0 means all.
func (u Usage) Top(n int, row func(first, second string, a Amount)) {
	largest := slices.SortedFunc(maps.Keys(u), func(a, b [2]string) int {
		return cmp.Or(cmp.Compare(u[b].Bytes+u[b].OldBytes, u[a].Bytes+u[a].OldBytes), slices.Compare(a[:], b[:]))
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

// Sizes returns what fills the store, by group and namespace. It keeps only a hash and a size of each key in memory.
func (o *Store) Sizes(ctx context.Context) (Usage, error) {
	usage, live, seed := make(Usage), make(map[uint64]int64), maphash.MakeSeed()
	return usage, o.Versions(ctx, past.In(past.Prefix("")), func(v *past.Version) error {
		key, size := maphash.Bytes(seed, v.Key), int64(len(v.Key)+len(v.Value))
		var replaced Amount
		if before, ok := live[key]; ok {
			replaced = Amount{Count: -1, Bytes: -before, OldCount: 1, OldBytes: before}
		}
		written := Amount{Count: 1, Bytes: size}
		if live[key] = size; v.Deleted {
			written = Amount{OldCount: 1, OldBytes: size}
			delete(live, key)
		}
		e := o.ParseKey(v)
		usage.add(e.Group(), e.Namespace, written.plus(replaced))
		return nil
	})
}

// Writes returns what was written since the start of the history, by program and group, and the known times of those writes.
func (o *Store) Writes(ctx context.Context) (usage Usage, first, last time.Time, err error) {
	_, compacted := o.Revisions()
	usage, managers := make(Usage), o.NewManagerHistory()
	err = o.Versions(ctx, past.Selection{Ranges: []past.Range{past.Prefix("")}, Before: true, Pick: past.PickWrites}, func(v *past.Version) error {
		t := v.Tally
		if t == nil {
			if v.Revision <= compacted || v.Thinned > 0 {
				return nil // it may have been written at any time, or is in a tally
			}
			c := o.changeOf(managers.Parse(v))
			t = &past.Tally{Writer: strings.Join(c.By, ","), Count: 1, Bytes: int64(len(v.Key) + len(v.Value)), First: c.At, Last: c.At}
		}
		if !t.First.IsZero() && (first.IsZero() || t.First.Before(first)) {
			first = t.First
		}
		if t.Last.After(last) {
			last = t.Last
		}
		usage.add(cmp.Or(t.Writer, unknown), o.ParseKey(v).Group(), Amount{Count: t.Count, Bytes: t.Bytes})
		return ctx.Err()
	})
	return usage, first, last, err
}
