package change

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/testaid"
)

func fromJSON(t *testing.T, text string) (fields map[string]any) {
	t.Helper()
	testaid.Must(t, json.Unmarshal([]byte(strings.ReplaceAll(text, "'", `"`)), &fields))
	return fields
}

// TestPut carries the changes from one version to another over to a third, in which somebody else has written.
func TestPut(t *testing.T) {
	const a, b, c, other = "{'name':'a'}", "{'name':'b'}", "{'name':'c'}", "{'name':'other'}"
	list := func(items ...string) string { return "{'env':[" + strings.Join(items, ",") + "]}" }
	for name, tt := range map[string]struct{ from, to, current, want, paths string }{
		"the last entry":     {"{'m':{'a':1}}", "{}", "{'m':{'a':1}}", "{}", "m.a"},
		"beside a new entry": {"{'m':{'a':1}}", "{}", "{'m':{'a':1,'b':2}}", "{'m':{'b':2}}", "m.a"},
		"a map stays empty":  {"{'m':{'a':1}}", "{'m':{}}", "{'m':{'a':1}}", "{'m':{}}", "m.a"},
		"an empty map":       {"{}", "{'m':{}}", "{'x':1}", "{'m':{},'x':1}", "m"},
		"the last item":      {list(a), "{}", list(a), "{}", "env[a]"},
		"beside a new item":  {list(a), "{}", list(other, a), list(other), "env[a]"},
		"into an empty list": {list(), list(a), list(other), list(a, other), "env[a]"},
		"items in order":     {list(c), list(b, a, c), list(other, c), list(b, a, other, c), "env[a] env[b]"},
		"after its neighbor": {list(a), list(a, b), list(other, a, c), list(other, a, b, c), "env[b]"},
		"in an item":         {list("{'name':'a','v':1}"), list(a), list("{'name':'a','v':1,'w':2}"), list("{'name':'a','w':2}"), "env[a].v"},
		"another order":      {list(a, b), list(b, a), list(a, b), list(b, a), "env"},
		"a list of values":   {list("1"), list("2"), list("1", "3"), list("2"), "env"},
		"a null":             {list("{'t':null}"), list("{}"), list("{'t':1}"), list("{'t':1}"), ""},
	} {
		to, current := fromJSON(t, tt.to), fromJSON(t, tt.current)
		fields := Leaves(fromJSON(t, tt.from), to)
		var paths []string
		for _, f := range fields {
			paths = append(paths, f.Path)
		}
		if got := Put(current, to, fields); !nested.Same(got, fromJSON(t, tt.want)) || !slices.Equal(paths, strings.Fields(tt.paths)) {
			t.Errorf("%s: the fields %v give %v, want %s giving %s", name, paths, got, tt.paths, tt.want)
		}
		if !nested.Same(current, fromJSON(t, tt.current)) {
			t.Errorf("%s: the argument has become %v", name, current)
		}
	}
}

// TestPutAllLeaves: all leaves together lead from any version to any other.
func TestPutAllLeaves(t *testing.T) {
	random := testaid.NewRandom(t)
	var object func(depth int) map[string]any
	object = func(depth int) map[string]any {
		fields := make(map[string]any)
		for _, name := range []string{"a", "b"} {
			switch random.IntN(2 + 2*min(depth, 1)) {
			case 1:
				fields[name] = int64(random.IntN(2))
			case 2:
				fields[name] = object(depth - 1)
			case 3:
				items := []any{}
				for _, i := range random.Perm(3)[random.IntN(4):] {
					item := object(depth - 1)
					item["name"] = string(rune('p' + i))
					items = append(items, item)
				}
				fields[name] = items
			}
		}
		return fields
	}
	for range 5000 {
		from, to := object(3), object(3)
		if got := Put(from, to, Leaves(from, to)); !nested.Same(got, to) {
			t.Fatalf("from %v, got %v, want %v", from, got, to)
		}
	}
}
