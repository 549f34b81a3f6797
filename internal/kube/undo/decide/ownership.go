package decide

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
)

// FieldManager is the manager of undo's own writes.
const FieldManager = "keelson-undo"

// holder is a field manager, with the part of its field set that describes one value.
type holder struct {
	stays  bool // its changes are not taken back
	fields map[string]any
}

type holders []holder

func ofStatus(entry any) bool { return nested.String(entry, "subresource") == "status" }

// reasonForEntry is reasonToLeave for the fields in an entry of managedFields.
func (it *item) reasonForEntry(entry any) Reason {
	if ofStatus(entry) && !it.request.includes(Controlled) { // a write of the status can also set labels
		return Controlled
	}
	return it.reasonToLeave(writers.Changed, []string{nested.String(entry, "manager")})
}

func (it *item) holders(reasons []Reason, fields map[string]any) (all holders) {
	for _, entry := range writers.Entries(fields) {
		if !writers.IsMarker(entry) {
			all = append(all, holder{slices.Contains(reasons, it.reasonForEntry(entry)), nested.Map(entry, "fieldsV1")})
		}
	}
	return all
}

// withFieldsOf returns the view of the earlier object, with the changes up to now that stay for these reasons.
// It follows the edits, so that a field which a person has overwritten gets the controller's last value.
func (it *item) withFieldsOf(reasons []Reason, earlier, now map[string]any) map[string]any {
	o := ownership{before: it.holders(reasons, it.Then.Fields), byDefault: slices.Contains(reasons, it.reasonToLeave(writers.Changed, nil))}
	if it.Is("Node") {
		o.before = append(o.before, kubeletLabels(it.Then.Fields)...)
	}
	advance := func(version map[string]any) {
		o.after = it.holders(reasons, version)
		earlier = nested.Map(o.revert(earlier, it.view(version)))
		o.before = append(o.before, o.after...)
	}
	for _, e := range it.Edits {
		if e.Before.Fields["apiVersion"] == now["apiVersion"] {
			advance(e.Before.Fields)
		}
		if e.Event == writers.Deleted {
			break
		}
		if len(e.By) > 0 && e.After.Fields != nil && !slices.Contains(reasons, it.reasonToLeave(e.Event, e.By)) {
			o.before = append(o.before, removedBy(e)...)
		}
	}
	advance(now)
	return earlier
}

// kubeletLabels makes a person a holder of the labels with which a node has registered. The kubelet never removes them.
func kubeletLabels(node map[string]any) (all holders) {
	labels := Path{"f:metadata", "f:labels"}
	for _, entry := range writers.Entries(node) {
		if slices.Contains([]string{"kubelet", "k3s"}, nested.String(entry, "manager")) {
			all = append(all, holder{fields: nested.Map(labels.replace(nil, labels.in(nested.Map(entry, "fieldsV1"))))})
		}
	}
	return all
}

// removedBy makes the writer of an edit a holder of the fields that it has removed. managedFields forget them.
func removedBy(e Edit) (all holders) {
	for _, entry := range writers.Entries(e.Before.Fields) {
		fields := nested.Map(entry, "fieldsV1")
		for _, later := range writers.Entries(e.After.Fields) {
			fields = subtract(fields, nested.Map(later, "fieldsV1"))
		}
		all = append(all, holder{fields: fields})
	}
	return all
}

// subtract returns the fields of one set that another lacks.
func subtract(set, other map[string]any) map[string]any {
	rest := make(map[string]any)
	for key := range set {
		if part := subtract(nested.Map(set, key), nested.Map(other, key)); other[key] == nil || len(part) > 0 {
			rest[key] = part
		}
	}
	return rest
}

// Unchanged reports whether an object differs from the expected one only in fields that undo leaves alone.
func (it *item) Unchanged(expected, current map[string]any) bool {
	if uidOf(current) != uidOf(expected) {
		return false
	}
	if VersionOf(current) == VersionOf(expected) { // even if the API server has added defaults
		return true
	}
	o := ownership{before: it.holders(writerReasons, expected), after: it.holders(writerReasons, current)}
	return Same(o.revert(it.view(expected), it.view(current)), it.view(current))
}

// VersionOf returns the resource version of an object.
func VersionOf(fields map[string]any) string {
	return nested.String(fields, "metadata", "resourceVersion")
}

// of returns the holders of a field or list item.
func (all holders) of(key string) (found holders) {
	for _, h := range all {
		if fields := nested.Map(h.fields, key); fields != nil {
			found = append(found, holder{h.stays, fields})
		}
	}
	return found
}

func (all holders) anyStays() bool {
	return slices.ContainsFunc(all, func(h holder) bool { return h.stays })
}

func (all holders) allStay() bool {
	return len(all) > 0 && !slices.ContainsFunc(all, func(h holder) bool { return !h.stays })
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

// ownership says who has held a value, and who holds it now.
type ownership struct {
	before, after holders
	byDefault     bool // a change stays if it has no holder
}

func (o ownership) of(key string) ownership {
	return ownership{o.before.of(key), o.after.of(key), o.byDefault}
}

// revert returns the value then, with the changes that stay.
func (o ownership) revert(then, now any) any {
	both := slices.Concat(o.before, o.after)
	switch {
	case len(both) == 0 && o.byDefault:
		return now
	case !both.anyStays(), Same(then, now):
		return then
	case mapOrNil(then) && mapOrNil(now) && both.keys("f:") != nil:
		return eachField(now, then, func(name string) any {
			return o.of("f:"+name).revert(nested.Map(then)[name], nested.Map(now)[name])
		})
	case both.keys("k:") != nil:
		return o.revertItems(nested.List(then), nested.List(now))
	case o.after.anyStays(), both.allStay() && (now == nil || o.byDefault):
		return now
	}
	return then
}

// revertItems is revert for a list whose items have keys.
func (o ownership) revertItems(then, now []any) any {
	keys := slices.Concat(o.before, o.after).keys("k:")
	earlier, current := keysOf(then, keys), keysOf(now, keys)
	var items []any
	for i, key := range earlier {
		if at := slices.Index(current, key); at >= 0 {
			items = append(items, o.of(key).revert(then[i], now[at]))
		} else if !o.before.of(key).allStay() {
			items = append(items, then[i])
		}
	}
	for i, key := range current {
		if !slices.Contains(earlier, key) && o.after.of(key).allStay() {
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
func (it *item) managersChanged(exact bool) bool {
	earlier := writers.Managers(it.Then.Fields)
	return slices.ContainsFunc(writers.Entries(it.Now.Fields), func(entry any) bool {
		name := nested.String(entry, "manager")
		return !slices.Contains(earlier, name) && (name == FieldManager || exact && !it.Replaced() && !it.keepsEntry(entry))
	})
}

func (it *item) keepsEntry(entry any) bool {
	if writers.IsMarker(entry) {
		return nested.String(entry, "manager") != FieldManager
	}
	return ofStatus(entry) || it.reasonForEntry(entry) != ""
}

// Managers returns the managedFields of a reverted object. If undo kept the fields that it has
// written, server-side apply would conflict with it, and could not remove them.
func (it *item) Managers(current map[string]any) []any {
	entries := slices.DeleteFunc(slices.Clone(writers.Entries(it.Then.Fields)), it.keepsEntry)
	for _, entry := range writers.Entries(current) {
		if it.keepsEntry(entry) {
			entries = append(entries, entry)
		}
	}
	return entries
}
