// Package change says what differs between two versions of a Kubernetes object, when it
// was changed, and by which program.
//
// A store records neither times nor programs. Kubernetes objects do, in managedFields: which
// program set which fields, and when. This package reports what follows from managedFields,
// and nothing else: it never guesses.
package change

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// Change is what happened from one version of an object to the next.
type Change struct {
	By     []string  // the programs, as managedFields calls them; empty if that is not known
	At     time.Time // zero if that is not known
	Fields []Field   // that differ, in order of their paths
}

// Field is a field that differs. A missing value is nil.
type Field struct {
	Path          string // as spec.containers[web].image
	Before, After any

	steps []step
}

// step is an element of a path: a field or a list item.
type step struct {
	name string
	item bool
}

// itemNames are the fields that can name the items of a list.
var itemNames = []string{"name", "type"}

// Created returns the Change that created an object, given its first version.
func Created(fields map[string]any) Change {
	c := Change{At: timeOf(nested.Map(fields, "metadata")["creationTimestamp"])}
	for _, e := range entries(fields) {
		c.By = append(c.By, e.manager)
	}
	c.By = unique(c.By)
	return c
}

// Last returns the time of the latest change, which is all that a single version reveals.
func Last(fields map[string]any) Change {
	var c Change
	for _, e := range entries(fields) {
		if e.at.After(c.At) {
			c.At = e.at
		}
	}
	return c
}

// clockSkew is how far the clocks of two API servers are assumed to differ.
const clockSkew = 5 * time.Second

// Between is the Change from one version to the next one.
func Between(before, after map[string]any) Change {
	c := Change{Fields: Compare(before, after)}
	old, earliest := entries(before), Last(before).At.Add(-clockSkew)
	copied := false // old entries were written back
	for _, e := range entries(after) {
		// A program that another one takes a field from keeps its time.
		if was, ok := old[e.id]; !ok || !was.at.Equal(e.at) {
			if !e.at.IsZero() && e.at.Before(earliest) {
				copied = true
				continue
			}
			c.By = append(c.By, e.manager)
			if e.at.After(c.At) {
				c.At = e.at
			}
		}
	}
	if len(c.By) == 0 && !copied {
		c.By, c.At = withinSecond(old, entries(after), c.Fields)
	}
	if !c.At.IsZero() && c.At.Before(earliest) {
		c.By, c.At = nil, time.Time{} // an old version was written back, with its managedFields
	}
	if began := DeletionBegan(after); !began.IsZero() && nested.Map(before, "metadata")["deletionTimestamp"] == nil {
		c.By, c.At = nil, began // who deletes is noted nowhere
	}
	c.By = unique(c.By)
	return c
}

// DeletionBegan returns when the deletion of a terminating object was requested, or zero.
func DeletionBegan(fields map[string]any) time.Time {
	m := nested.Map(fields, "metadata")
	at := timeOf(m["deletionTimestamp"]) // when the grace period is over
	if seconds, ok := m["deletionGracePeriodSeconds"].(int64); ok && !at.IsZero() {
		at = at.Add(-time.Duration(seconds) * time.Second)
	}
	return at
}

// entry is an entry of managedFields.
type entry struct {
	id, manager string
	at          time.Time
	fields      map[string]any
}

func entries(fields map[string]any) map[string]entry {
	all := make(map[string]entry)
	for _, item := range model.Entries(fields) {
		m := nested.Map(item)
		e := entry{manager: model.Manager(m), at: timeOf(m["time"]), fields: model.FieldSet(m)}
		e.id = fmt.Sprintf("%q %q %q %q", e.manager, nested.String(m, "operation"), nested.String(m, "apiVersion"), nested.String(m, "subresource"))
		if e.manager != "" {
			all[e.id] = e
		}
	}
	return all
}

// withinSecond attributes a change that left all timestamps unchanged, because its manager
// had already written in the same second. That manager either gained fields or, if no entry
// differs, owns every changed field, since another manager would have taken them over. Losing
// fields proves nothing: a manager that zeroes a field may not be recorded as its owner.
func withinSecond(before, after map[string]entry, changed []Field) (by []string, at time.Time) {
	var who []entry
	for id, e := range after {
		if gained(before[id].fields, e.fields) {
			who = append(who, e)
		}
	}
	if len(changed) > 0 && reflect.DeepEqual(before, after) {
		for _, e := range after {
			if !slices.ContainsFunc(changed, func(f Field) bool { return !e.has(f.steps) }) {
				who = append(who, e)
			}
		}
	}
	if len(who) != 1 {
		return nil, at
	}
	return []string{who[0].manager}, who[0].at
}

// gained reports whether after has a field that before lacks.
func gained(before, after map[string]any) bool {
	for name, value := range after {
		old, had := before[name].(map[string]any)
		if now, _ := value.(map[string]any); !had || gained(old, now) {
			return true
		}
	}
	return false
}

// has reports whether the manager owns the field, a part of it, or an atomic value that contains it.
// Owning other items of a list proves nothing: an eviction adds a condition without a manager.
func (e entry) has(path []step) bool {
	fields := e.fields
	for _, s := range path {
		next, ok := fields[s.keyIn(fields)].(map[string]any)
		if !ok {
			return false
		}
		if len(next) == 0 {
			return true
		}
		fields = next
	}
	for key := range fields {
		// Had the manager changed the members of this set or list, its entry would differ. Nobody owns their order.
		if model.IsItemKey(key) {
			return false
		}
	}
	return true
}

// keyIn returns the key of a step in a level of managedFields; "" for an item that is not listed by name or type.
func (s step) keyIn(fields map[string]any) string {
	if !s.item {
		return "f:" + s.name
	}
	for _, field := range itemNames {
		if key := fmt.Sprintf("k:{%q:%q}", field, s.name); fields[key] != nil {
			return key
		}
	}
	return ""
}

// ignoredPaths are fields that kube-apiserver sets at each change.
var ignoredPaths = []string{"metadata." + model.ManagersField, "metadata.resourceVersion", "metadata.generation"}

// Compare returns the fields in which two objects differ.
func Compare(before, after map[string]any) []Field {
	if before == nil && after == nil {
		return nil
	}
	var found []Field
	compare(nil, before, after, func(f Field) { found = append(found, f) })
	slices.SortStableFunc(found, func(a, b Field) int { return cmp.Compare(a.Path, b.Path) })
	return found
}

// equal is reflect.DeepEqual, which takes ten times as long for decoded objects.
func equal(x, y any) bool {
	switch a := x.(type) {
	case nil, string, int64, bool:
		return x == y
	case map[string]any:
		b, ok := y.(map[string]any)
		return ok && (a == nil) == (b == nil) && maps.EqualFunc(a, b, equal)
	case []any:
		b, ok := y.([]any)
		return ok && (a == nil) == (b == nil) && slices.EqualFunc(a, b, equal)
	}
	return reflect.DeepEqual(x, y)
}

// compare is called for the whole objects, and for each part in which they differ.
func compare(path []step, before, after any, differ func(Field)) {
	if slices.Contains(ignoredPaths, formatPath(path)) {
		return
	}
	a, isMap := before.(map[string]any)
	b, areMaps := after.(map[string]any)
	items := !isMap || !areMaps
	var namesBefore, namesAfter []string
	if items {
		a, namesBefore = byName(before)
		b, namesAfter = byName(after)
	}
	if a == nil || b == nil {
		differ(Field{formatPath(path), before, after, path})
		return
	}
	// The order matters for init containers, variables and rules.
	if !slices.Equal(sharedNames(namesBefore, b), sharedNames(namesAfter, a)) {
		differ(Field{formatPath(path), before, after, path})
	}
	var names []string
	for name, value := range a {
		if !equal(value, b[name]) {
			names = append(names, name)
		}
	}
	for name, value := range b {
		if _, both := a[name]; !both && value != nil {
			names = append(names, name)
		}
	}
	for _, name := range unique(names) {
		compare(append(slices.Clip(path), step{name, items}), a[name], b[name], differ)
	}
}

// formatPath formats a path, such as spec.containers[web].image.
func formatPath(path []step) string {
	var b strings.Builder
	for i, s := range path {
		switch {
		case s.item || strings.ContainsAny(s.name, ".[]"): // as names of labels have
			b.WriteString("[" + s.name + "]")
		case i == 0:
			b.WriteString(s.name)
		default:
			b.WriteString("." + s.name)
		}
	}
	return b.String()
}

// byName indexes a list by the names of its items or, as for conditions, their types. It returns nil
// if neither is unique.
func byName(value any) (items map[string]any, names []string) {
	list := nested.List(value)
	for _, field := range itemNames {
		items, names = make(map[string]any, len(list)), make([]string, 0, len(list))
		for _, item := range list {
			if name := nested.String(item, field); name != "" {
				items[name], names = item, append(names, name)
			}
		}
		if len(items) == len(list) && len(list) > 0 {
			return items, names
		}
	}
	return nil, nil
}

// sharedNames returns, in order, the names of a list's items that other has as well.
func sharedNames(names []string, other map[string]any) []string {
	return slices.DeleteFunc(names, func(name string) bool { return other[name] == nil })
}

func timeOf(value any) time.Time {
	at, _ := time.Parse(time.RFC3339, nested.String(value)) // zero if it is missing or invalid
	return at
}

func unique(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}
