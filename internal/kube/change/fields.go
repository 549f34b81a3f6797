package change

import (
	"maps"
	"slices"

	"github.com/keelson-io/keelson/internal/kube/nested"
)

// Leaves is Compare in the smallest parts that a writer can change by themselves. It also splits a map or a named list
// that only one side has, so that the entries of different writers are different fields. A list's item stays whole.
func Leaves(before, after map[string]any) (leaves []Field) {
	for _, f := range Compare(before, after) {
		if !nested.Same(f.Before, f.After) {
			leaves = f.split(leaves)
		}
	}
	return leaves
}

func (f Field) split(leaves []Field) []Field {
	var parts []step
	if whole, only := f.oneSide(); only && len(f.steps) > 0 && !f.steps[len(f.steps)-1].item {
		for _, name := range slices.Sorted(maps.Keys(nested.Map(whole))) {
			parts = append(parts, step{name: name})
		}
		_, names := byName(whole)
		for _, name := range names {
			parts = append(parts, step{name, true})
		}
	}
	if len(parts) == 0 {
		return append(leaves, f)
	}
	for _, s := range parts {
		path := append(slices.Clip(f.steps), s)
		if before, after := s.in(f.Before), s.in(f.After); before != nil || after != nil {
			leaves = Field{formatPath(path), before, after, path}.split(leaves)
		}
	}
	return leaves
}

// oneSide returns the value of a field that only one version has.
func (f Field) oneSide() (value any, only bool) {
	lacks := func(value, other any) bool {
		bothLists := nested.List(value) != nil && nested.List(other) != nil
		return value == nil || bothLists && len(nested.List(value)) == 0
	}
	if lacks(f.Before, f.After) {
		return f.After, true
	}
	return f.Before, lacks(f.After, f.Before)
}

// In returns the value that an object has in the field.
func (f Field) In(fields map[string]any) any {
	var value any = fields
	for _, s := range f.steps {
		value = s.in(value)
	}
	return value
}

// Overlaps reports whether two fields are the same, or one is a part of the other.
func (f Field) Overlaps(other Field) bool {
	shared := min(len(f.steps), len(other.steps))
	return slices.Equal(f.steps[:shared], other.steps[:shared])
}

// Under reports whether the field is in the one that these names lead to.
func (f Field) Under(names ...string) bool {
	sameName := func(s step, name string) bool { return s.name == name }
	return len(f.steps) >= len(names) && slices.EqualFunc(f.steps[:len(names)], names, sameName)
}

// Holders returns the managers that own the field in an object. It leaves out those of a set or list that several can share.
func (f Field) Holders(fields map[string]any) (names []string) {
	for _, e := range entries(fields) {
		if e.has(f.steps) {
			names = append(names, e.manager)
		}
	}
	return unique(names)
}

// Put returns a copy of an object in which some fields have the values that they have in another.
func Put(fields, from map[string]any, which []Field) map[string]any {
	for _, f := range which {
		fields = nested.Map(put(fields, from, f.steps))
	}
	return nested.Clone(fields)
}

// put shares all other parts with its arguments. It drops a map or list that becomes empty, unless from has it.
func put(value, from any, path []step) any {
	if len(path) == 0 || value == nil && from == nil {
		return from
	}
	s := path[0]
	if s.item {
		items := putItem(nested.List(value), nested.List(from), path)
		if len(items) == 0 && from == nil {
			return nil
		}
		return items
	}
	fields := make(map[string]any)
	maps.Copy(fields, nested.Map(value))
	fields[s.name] = put(s.in(value), s.in(from), path[1:])
	if fields[s.name] == nil {
		delete(fields, s.name)
	}
	if len(fields) == 0 && from == nil {
		return nil
	}
	return fields
}

// putItem inserts a missing item after the one that precedes it in from. The order matters for init containers and variables.
func putItem(items, from []any, path []step) []any {
	items = slices.Clone(items)
	at, origin := path[0].index(items), path[0].index(from)
	switch {
	case at >= 0 && origin >= 0:
		items[at] = put(items[at], from[origin], path[1:])
	case at >= 0:
		items = slices.Delete(items, at, at+1)
	case origin >= 0:
		_, names := byName(from)
		for _, name := range names[:min(origin, len(names))] {
			at = max(at, step{name, true}.index(items))
		}
		items = slices.Insert(items, at+1, from[origin])
	}
	return items
}

func (s step) in(value any) any {
	if !s.item {
		return nested.Map(value)[s.name]
	}
	if i := s.index(nested.List(value)); i >= 0 {
		return nested.List(value)[i]
	}
	return nil
}

func (s step) index(items []any) int {
	for _, field := range itemNames {
		if i := slices.IndexFunc(items, func(item any) bool { return nested.String(item, field) == s.name }); i >= 0 {
			return i
		}
	}
	return -1
}
