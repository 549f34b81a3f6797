package decide

import (
	"maps"
	"slices"
	"strconv"

	"github.com/keelson-io/keelson/internal/kube/nested"
)

// maxTrials limits the calls of one search for refused fields.
const maxTrials = 200

// Narrow finds the fields that must stay as they are now, so that the rest of a refused target is accepted.
func Narrow(now, target map[string]any, accepted func(map[string]any) bool) (kept []Path) {
	trials := 0
	try := func(kept []Path) bool {
		trials++
		return trials <= maxTrials && accepted(Keep(target, now, kept))
	}
	for open := differing(now, target, nil); len(open) > 0; {
		path := open[0]
		open = open[1:]
		if try(slices.Concat(kept, open)) {
			continue
		}
		parts := differing(path.in(now), path.in(target), path)
		if len(parts) == 0 {
			kept = append(kept, path)
		}
		open = append(parts, open...)
	}
	// The others may be valid only together, like a request and its limit.
	for i := range kept {
		if try(kept[i : i+1]) {
			return kept[i : i+1]
		}
	}
	return kept
}

// differing returns the fields or items in which two values differ, or nil if they cannot be mixed.
func differing(a, b any, at Path) (paths []Path) {
	var steps []string
	if x, y := nested.Map(a), nested.Map(b); x != nil && y != nil {
		both := maps.Clone(x)
		maps.Copy(both, y)
		steps = slices.Sorted(maps.Keys(both))
	}
	namesakes := func(x, y any) bool { return nested.String(x, "name") != "" && sameName(x, y) }
	if slices.EqualFunc(nested.List(a), nested.List(b), namesakes) {
		for i := range nested.List(a) {
			steps = append(steps, strconv.Itoa(i))
		}
	}
	for _, step := range steps {
		if !nested.Same(Path{step}.in(a), Path{step}.in(b)) {
			paths = append(paths, append(slices.Clip(at), step))
		}
	}
	return paths
}

// Keep returns a copy of target in which some fields have the values of now.
func Keep(target, now map[string]any, paths []Path) map[string]any {
	for _, path := range paths {
		target = nested.Map(path.replace(target, path.in(now)))
	}
	return nested.Clone(target)
}
