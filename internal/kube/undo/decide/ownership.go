package decide

import (
	"slices"

	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// FieldManager is the manager of undo's own writes.
const FieldManager = "keelson-undo"

// holder is a field manager, with the part of its field set that describes one value.
type holder struct {
	stays  bool // its changes are not taken back
	fields map[string]any
}

type holders []holder

// reasonForEntry is reasonToLeave for the fields in an entry of managedFields.
func (it *item) reasonForEntry(entry any) Reason {
	if model.OfStatus(entry) && !it.request.includes(Controlled) { // a write of the status can also set labels
		return Controlled
	}
	return it.reasonToLeave(writers.Changed, []string{model.Manager(entry)})
}

func (it *item) holders(reasons []Reason, fields map[string]any) (all holders) {
	for _, entry := range model.Entries(fields) {
		if !writers.IsMarker(entry) {
			all = append(all, holder{slices.Contains(reasons, it.reasonForEntry(entry)), model.FieldSet(entry)})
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
	for _, entry := range model.Entries(node) {
		if slices.Contains([]string{"kubelet", "k3s"}, model.Manager(entry)) {
			all = append(all, holder{fields: nested.Map(labels.replace(nil, labels.in(model.FieldSet(entry))))})
		}
	}
	return all
}

// removedBy makes the writer of an edit a holder of the fields that it has removed. managedFields forget them.
func removedBy(e Edit) (all holders) {
	for _, entry := range model.Entries(e.Before.Fields) {
		fields := model.FieldSet(entry)
		for _, later := range model.Entries(e.After.Fields) {
			fields = model.Subtract(fields, model.FieldSet(later))
		}
		all = append(all, holder{fields: fields})
	}
	return all
}

// Unchanged reports whether the current object differs from that of the plan only in fields that undo leaves alone.
func (it *item) Unchanged(current map[string]any) bool {
	expected := it.Now.Fields
	if model.UID(current) != model.UID(expected) {
		return false
	}
	if VersionOf(current) == VersionOf(expected) { // even if the API server has added defaults
		return true
	}
	o := ownership{before: it.holders(writerReasons, expected), after: it.holders(writerReasons, current)}
	return nested.Same(o.revert(it.view(expected), it.view(current)), it.view(current))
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

// keys returns the keys of the value's fields, or of its items. An atomic value has none.
func (all holders) keys(matches func(string) bool) (keys []string) {
	for _, h := range all {
		for key := range h.fields {
			if matches(key) {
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
	case !both.anyStays(), nested.Same(then, now):
		return then
	case mapOrNil(then) && mapOrNil(now) && both.keys(model.IsFieldKey) != nil:
		return eachField(now, then, func(name string) any {
			return o.of("f:"+name).revert(nested.Map(then)[name], nested.Map(now)[name])
		})
	case both.keys(model.IsItemKey) != nil:
		return o.revertItems(nested.List(then), nested.List(now))
	case o.after.anyStays(), both.allStay() && (now == nil || o.byDefault):
		return now
	}
	return then
}

// revertItems is revert for a set, or a list whose items have keys.
func (o ownership) revertItems(then, now []any) any {
	keys := slices.Concat(o.before, o.after).keys(model.IsItemKey)
	earlier, current := model.KeysOf(then, keys), model.KeysOf(now, keys)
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

// managersChanged reports whether an object that has its earlier values still needs its earlier
// managers. Unless it is exact, that is so only after an interrupted run.
func (it *item) managersChanged(exact bool) bool {
	earlier := writers.Managers(it.Then.Fields)
	return slices.ContainsFunc(model.Entries(it.Now.Fields), func(entry any) bool {
		name := model.Manager(entry)
		return !slices.Contains(earlier, name) && (name == FieldManager || exact && !it.Replaced() && !it.keepsEntry(entry))
	})
}

func (it *item) keepsEntry(entry any) bool {
	if writers.IsMarker(entry) {
		return model.Manager(entry) != FieldManager
	}
	return model.OfStatus(entry) || it.reasonForEntry(entry) != ""
}

// Managers returns the managedFields of a reverted object: the earlier ones, and the current ones of the writers whose changes stay.
func (it *item) Managers(current map[string]any) []any {
	entries := slices.DeleteFunc(slices.Clone(model.Entries(it.Then.Fields)), it.keepsEntry)
	for _, entry := range model.Entries(current) {
		if it.keepsEntry(entry) {
			entries = append(entries, entry)
		}
	}
	return entries
}
