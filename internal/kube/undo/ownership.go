package undo

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/internal/kube/restore"
)

const fieldManager = "keelson-undo"

// holder is a field manager, with the part of its field set that describes one value.
type holder struct {
	controller bool
	fields     map[string]any
}

type holders []holder

func entriesOf(fields map[string]any) []any { return nested.List(fields, "metadata", "managedFields") }

// ofController reports whether undo leaves the fields in an entry of managedFields alone.
func (q *Request) ofController(entry any) bool {
	manager := nested.String(entry, "manager")
	return nested.String(entry, "subresource") == "status" || objects.IsController(manager) && !q.By.Match(manager)
}

func (q *Request) holders(fields map[string]any) (all holders) {
	for _, entry := range entriesOf(fields) {
		all = append(all, holder{q.ofController(entry), nested.Map(entry, "fieldsV1")})
	}
	return all
}

// of returns the holders of a field or list item.
func (all holders) of(key string) (found holders) {
	for _, h := range all {
		if fields := nested.Map(h.fields, key); fields != nil {
			found = append(found, holder{h.controller, fields})
		}
	}
	return found
}

func (all holders) anyController() bool {
	return slices.ContainsFunc(all, func(h holder) bool { return h.controller })
}

func (all holders) onlyControllers() bool {
	return len(all) > 0 && !slices.ContainsFunc(all, func(h holder) bool { return !h.controller })
}

// keys returns the keys of the value's fields ("f:") or list items ("k:"). An atomic value has none.
func (all holders) keys(prefix string) (keys []string) {
	for _, h := range all {
		for key := range h.fields {
			if strings.HasPrefix(key, prefix) {
				keys = append(keys, key)
			}
		}
	}
	return keys
}

// spare returns the value then, except for the parts that controllers have set or removed since.
func spare(then, now any, before, after holders) any {
	both := slices.Concat(before, after)
	switch {
	case !both.anyController() || same(then, now):
		return then
	case mapOrNil(then) && mapOrNil(now) && both.keys("f:") != nil:
		return eachField(now, then, func(name string) any {
			return spare(nested.Map(then)[name], nested.Map(now)[name], before.of("f:"+name), after.of("f:"+name))
		})
	case both.keys("k:") != nil:
		return spareItems(nested.List(then), nested.List(now), before, after)
	case after.anyController(), now == nil && before.onlyControllers():
		return now
	}
	return then
}

// spareItems is spare for a list whose items have keys.
func spareItems(then, now []any, before, after holders) any {
	keys := slices.Concat(before, after).keys("k:")
	earlier, current := keysOf(then, keys), keysOf(now, keys)
	var items []any
	for i, key := range earlier {
		if at := slices.Index(current, key); at >= 0 {
			items = append(items, spare(then[i], now[at], before.of(key), after.of(key)))
		} else if !before.of(key).onlyControllers() {
			items = append(items, then[i])
		}
	}
	for i, key := range current {
		if !slices.Contains(earlier, key) && after.of(key).onlyControllers() {
			items = slices.Insert(items, min(i, len(items)), now[i])
		}
	}
	if items == nil {
		return nil
	}
	return items
}

// keysOf returns the key of each item, such as k:{"name":"web"}, or "" if it is not among keys.
func keysOf(items []any, keys []string) []string {
	found := make([]string, len(items))
	for _, key := range keys {
		var id map[string]any
		d := json.NewDecoder(strings.NewReader(strings.TrimPrefix(key, "k:")))
		d.UseNumber()
		if d.Decode(&id) != nil {
			continue
		}
		for i, item := range items {
			matches := true
			for name, value := range id {
				matches = matches && fmt.Sprint(value) == fmt.Sprint(nested.Map(item)[name])
			}
			if matches {
				found[i] = key
			}
		}
	}
	return found
}

// managersChanged reports whether an object that has its earlier values still needs its earlier
// managers. Unless it is exact, that is so only after an interrupted run.
func (q *Request) managersChanged(d *difference, exact bool) bool {
	earlier := objects.Managers(d.then)
	return slices.ContainsFunc(entriesOf(d.now), func(entry any) bool {
		name := nested.String(entry, "manager")
		return !slices.Contains(earlier, name) && (name == fieldManager || exact && !d.replaced() && !q.ofController(entry) && !isMarker(entry))
	})
}

func isMarker(entry any) bool {
	return nested.String(entry, "manager") == restore.FieldManager && nested.String(entry, "operation") == "Apply"
}

// earlierManagers returns the managedFields of a reverted object. If undo kept the fields that it has
// written, server-side apply would conflict with it, and could not remove them.
func (q *Request) earlierManagers(then, now map[string]any) (entries []any) {
	for _, entry := range entriesOf(then) {
		if !q.ofController(entry) && !isMarker(entry) {
			entries = append(entries, entry)
		}
	}
	for _, entry := range entriesOf(now) {
		if q.ofController(entry) || isMarker(entry) {
			entries = append(entries, entry)
		}
	}
	if entries == nil {
		return []any{map[string]any{}} // an empty list would leave them unchanged
	}
	return entries
}
