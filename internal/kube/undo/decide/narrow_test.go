package decide_test

import (
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/undo/decide"
)

func TestNarrow(t *testing.T) {
	// A size cannot change, and a request must equal its limit.
	var valid func(value any) bool
	valid = func(value any) bool {
		fields := nested.Map(value)
		ok := fields["size"] != 1 && fields["request"] == fields["limit"]
		for _, part := range append(slices.Collect(maps.Values(fields)), nested.List(value)...) {
			ok = ok && valid(part)
		}
		return ok
	}
	for _, tt := range []struct{ now, target, want string }{
		{"spec: {a: 2, size: 2, z: 2}", "spec: {a: 1, size: 1}", "spec: {a: 1, size: 2}"},
		{"size: 2, request: 2, limit: 2", "size: 1, request: 1, limit: 1", "size: 2, request: 1, limit: 1"},
		{"data: {size: 2}, log: {size: 2}, a: 2", "data: {size: 1}, log: {size: 1}, a: 1", "data: {size: 2}, log: {size: 2}, a: 1"},
		{"disks: [{name: a, size: 2, b: 2}]", "disks: [{name: a, size: 1, b: 1}]", "disks: [{name: a, size: 2, b: 1}]"},
		// Different things are never mixed, and nothing is added in part.
		{"disks: [{name: a, size: 2}]", "disks: [{name: b, size: 1}]", "disks: [{name: a, size: 2}]"},
		{"disks: [{id: a, size: 2}]", "disks: [{id: b, size: 1}]", "disks: [{id: a, size: 2}]"},
		{"a: 2", "a: 1, disk: {size: 1, b: 1}", "a: 1"},
	} {
		now, target := parse(t, tt.now), parse(t, tt.target)
		got := decide.Keep(target, now, decide.Narrow(now, target, func(candidate map[string]any) bool { return valid(candidate) }))
		if !reflect.DeepEqual(got, parse(t, tt.want)) {
			t.Errorf("from %s to %s: got %v, want %s", tt.now, tt.target, got, tt.want)
		}
	}
}
