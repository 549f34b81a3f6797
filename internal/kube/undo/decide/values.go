package decide

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/change"
	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// Path leads to a value, through the names of fields and the indexes of items.
type Path []string

func (p Path) in(value any) any {
	for _, step := range p {
		if i, ok := index(value, step); ok {
			value = nested.List(value)[i]
		} else {
			value = nested.Map(value)[step]
		}
	}
	return value
}

func index(list any, step string) (int, bool) {
	i, _ := strconv.Atoi(step) // a path has only numbers where it meets a list
	return i, uint(i) < uint(len(nested.List(list)))
}

// replace returns root with another value at the path, or without one if that is nil. It shares all other parts.
func (p Path) replace(root, value any) any {
	if len(p) == 0 {
		return value
	}
	part := p[1:].replace(p[:1].in(root), value)
	if i, ok := index(root, p[0]); ok {
		return slices.Replace(slices.Clone(nested.List(root)), i, i+1, part)
	}
	fields := make(map[string]any)
	maps.Copy(fields, nested.Map(root))
	fields[p[0]] = part
	if part == nil {
		delete(fields, p[0])
	}
	return fields
}

func sameName(a, b any) bool { return nested.String(a, "name") == nested.String(b, "name") }

// merge returns base with the changes that lead from one value to another. It shares parts with its arguments.
func merge(base, from, to any) any {
	if nested.Same(from, to) {
		return base
	}
	if nested.Map(base) == nil || !mapOrNil(from) || !mapOrNil(to) {
		return to
	}
	return eachField(base, to, func(name string) any {
		return merge(nested.Map(base)[name], nested.Map(from)[name], nested.Map(to)[name])
	})
}

func mapOrNil(value any) bool { return value == nil || nested.Map(value) != nil }

// eachField builds an object from the fields of two. Where it has no value, it follows
// model in being null, empty or absent.
func eachField(other, model any, value func(name string) any) any {
	fields := make(map[string]any)
	for name, old := range nested.Map(model) {
		if v := value(name); v != nil || old == nil {
			fields[name] = v
		}
	}
	for name := range nested.Map(other) {
		if _, done := nested.Map(model)[name]; done {
			continue
		}
		if v := value(name); v != nil {
			fields[name] = v
		}
	}
	if len(fields) == 0 && (model == nil || other == nil && len(nested.Map(model)) > 0) {
		return nil
	}
	return fields
}

// ChangedPaths names the first few fields in which two objects differ.
func ChangedPaths(a, b map[string]any) string {
	const most = 3
	var paths []string
	for _, f := range change.Compare(a, b) {
		if !nested.Same(f.Before, f.After) {
			paths = append(paths, f.Path)
		}
	}
	if len(paths) > most {
		paths = append(paths[:most], fmt.Sprint("and ", len(paths)-most, " more"))
	}
	return strings.Join(paths, ", ")
}

// ValueText returns a value as JSON.
func ValueText(value any) string {
	if value == nil {
		return "none"
	}
	text, _ := client.Marshal(value) // it was decoded from JSON or protobuf
	return string(text)
}
