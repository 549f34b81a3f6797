package model

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/nested"
)

// The prefixes of the keys in a field set.
const (
	FieldKey = "f:" // a field, by its name
	ItemKey  = "k:" // an item of a list, by some of its fields
	ValueKey = "v:" // an item of a set, by its value
)

// Entries returns the entries of an object's managed fields.
func Entries(fields map[string]any) []any { return nested.List(fields, "metadata", ManagersField) }

// SetEntries replaces the managed fields of an object.
func SetEntries(fields map[string]any, entries []any) {
	nested.Map(fields, "metadata")[ManagersField] = entries
}

// OnlyEntries returns an object that has nothing but managed fields, such as a merge patch.
func OnlyEntries(entries []any) map[string]any {
	return map[string]any{"metadata": map[string]any{ManagersField: entries}}
}

// Manager returns the field manager of an entry.
func Manager(entry any) string { return nested.String(entry, "manager") }

// FieldSet returns the fields that an entry holds, or those below some keys.
func FieldSet(entry any, keys ...string) map[string]any {
	return nested.Map(nested.Map(entry, "fieldsV1"), keys...)
}

// OfStatus reports whether an entry is that of the status subresource.
func OfStatus(entry any) bool { return nested.String(entry, "subresource") == "status" }

// IsFieldKey reports whether a key names a field.
func IsFieldKey(key string) bool { return strings.HasPrefix(key, FieldKey) }

// IsItemKey reports whether a key names an item of a list or a set.
func IsItemKey(key string) bool {
	return strings.HasPrefix(key, ItemKey) || strings.HasPrefix(key, ValueKey)
}

// Subtract returns the fields of one set that another lacks.
func Subtract(set, other map[string]any) map[string]any {
	rest := make(map[string]any)
	for key := range set {
		if part := Subtract(nested.Map(set, key), nested.Map(other, key)); other[key] == nil || len(part) > 0 {
			rest[key] = part
		}
	}
	return rest
}

// KeysOf returns the key of each item, such as k:{"name":"web"} or v:"web". If it is not among keys, an
// item with fields gets "", and a plain value gets a key that no field set has.
func KeysOf(items []any, keys []string) []string {
	found := make([]string, len(items))
	for i, item := range items {
		if nested.Map(item) == nil {
			found[i] = fmt.Sprint("unmanaged:", item)
		}
	}
	for _, key := range keys {
		var id any
		_, text, _ := strings.Cut(key, ":")
		d := json.NewDecoder(strings.NewReader(text))
		d.UseNumber()
		if d.Decode(&id) != nil {
			continue
		}
		for i, item := range items {
			if identifies(key, id, item) {
				found[i] = key
			}
		}
	}
	return found
}

// identifies compares texts, because the numbers of a key and of an object have different types.
func identifies(key string, id, item any) bool {
	if strings.HasPrefix(key, ValueKey) {
		return fmt.Sprint(id) == fmt.Sprint(item)
	}
	for name, value := range nested.Map(id) {
		if fmt.Sprint(value) != fmt.Sprint(nested.Map(item)[name]) {
			return false
		}
	}
	return nested.Map(id) != nil
}
