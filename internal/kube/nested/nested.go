// Package nested reads fields of decoded JSON, such as Kubernetes objects.
package nested

import (
	"maps"
	"reflect"
	"slices"
)

// Get returns the value at path, or the zero value if it is missing or not a T.
func Get[T any](value any, path ...string) T {
	for _, name := range path {
		fields, _ := value.(map[string]any)
		value = fields[name]
	}
	found, _ := value.(T)
	return found
}

// Map returns the object at path, or nil.
func Map(value any, path ...string) map[string]any { return Get[map[string]any](value, path...) }

// List returns the array at path, or nil.
func List(value any, path ...string) []any { return Get[[]any](value, path...) }

// String returns the string at path, or "".
func String(value any, path ...string) string { return Get[string](value, path...) }

// Clone returns a deep copy of an object.
func Clone(fields map[string]any) map[string]any { return Map(clone(fields)) }

func clone(value any) any {
	switch value := value.(type) {
	case map[string]any:
		value = maps.Clone(value)
		for name := range value {
			value[name] = clone(value[name])
		}
		return value
	case []any:
		value = slices.Clone(value)
		for i := range value {
			value[i] = clone(value[i])
		}
		return value
	}
	return value
}

// Same compares values. A null equals an absent field, since releases of Kubernetes differ in which they send.
func Same(a, b any) bool {
	x, y := Map(a), Map(b)
	if x != nil && y != nil {
		for name, value := range x {
			if !Same(value, y[name]) {
				return false
			}
		}
		for name, value := range y {
			if value != nil && x[name] == nil {
				return false
			}
		}
		return true
	}
	if List(a) != nil && List(b) != nil {
		return slices.EqualFunc(List(a), List(b), Same)
	}
	return reflect.DeepEqual(a, b)
}
