package change

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
)

// parse makes an object of a spec and entries of managedFields: manager, second, and the
// fields of spec that it has.
func parse(t *testing.T, spec string, managers ...string) map[string]any {
	t.Helper()
	var managed []string
	for _, text := range managers {
		parts := strings.Fields(text)
		var has []string
		for _, field := range parts[2:] {
			has = append(has, fmt.Sprintf("%q:{}", "f:"+field))
		}
		managed = append(managed, fmt.Sprintf(`{"manager":%q,"operation":"Update","time":"2026-01-02T03:04:%sZ","fieldsV1":{"f:spec":{%s}}}`, parts[0], parts[1], strings.Join(has, ",")))
	}
	text := fmt.Sprintf(`{"metadata":{"creationTimestamp":"2026-01-02T03:04:00Z","managedFields":[%s]},"spec":%s}`, strings.Join(managed, ","), spec)
	var fields map[string]any
	if err := json.Unmarshal([]byte(text), &fields); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return fields
}

func TestBetween(t *testing.T) {
	for _, tt := range []struct {
		name          string
		before, after map[string]any
		by            string
		at            int // second
		fields        string
	}{
		{"a program changes its field", parse(t, `{"a":1,"b":1}`, "x 01 a", "y 02 b"), parse(t, `{"a":2,"b":1}`, "x 03 a", "y 02 b"), "[x]", 3, "spec.a"},
		{"one takes a field from another", parse(t, `{"a":1,"b":1}`, "x 01 a b"), parse(t, `{"a":1,"b":2}`, "x 01 a", "y 05 b"), "[y]", 5, "spec.b"},
		{"again in the same second", parse(t, `{"a":1,"b":1}`, "x 01 a", "y 01 b"), parse(t, `{"a":2,"b":1}`, "x 01 a", "y 01 b"), "[x]", 1, "spec.a"},
		{"one more field in the same second", parse(t, `{"a":1}`, "x 01 a", "y 01 b"), parse(t, `{"a":1,"c":1}`, "x 01 a c", "y 01 b"), "[x]", 1, "spec.c"},
		{"nobody has the field", parse(t, `{"a":1}`, "x 01 a"), parse(t, `{"a":1,"c":1}`, "x 01 a"), "[]", 0, "spec.c"},
		{"nobody has all of them", parse(t, `{"a":1}`, "x 01 a"), parse(t, `{"a":2,"status":2}`, "x 01 a"), "[]", 0, "spec.a spec.status"},
		{
			"items change places", parse(t, `{"a":[{"name":"p"},{"name":"q"}]}`, "x 01 a"),
			parse(t, `{"a":[{"name":"q","v":1},{"name":"p"}]}`, "x 02 a"), "[x]", 2, "spec.a spec.a[q].v",
		},
		{"only the encoding changes", parse(t, `{"a":1}`, "x 01 a"), parse(t, `{"a":1}`, "x 01 a"), "[]", 0, ""},
		{"two may have done it", parse(t, `{"a":1}`, "x 01 a", "y 01 a"), parse(t, `{"a":2}`, "x 01 a", "y 01 a"), "[]", 0, "spec.a"},
		{"a field moves within a second", parse(t, `{"a":1}`, "x 01 a", "y 01 b"), parse(t, `{"a":2}`, "x 01", "y 01 b a"), "[y]", 1, "spec.a"},
		{"a field is lost, as when somebody scales to zero", parse(t, `{"a":1}`, "x 01 a b"), parse(t, `{"a":0}`, "x 01 b"), "[]", 0, "spec.a"},
	} {
		c := Between(tt.before, tt.after)
		second := 0
		if !c.At.IsZero() {
			second = c.At.Second()
		}
		var paths []string
		for _, f := range c.Fields {
			paths = append(paths, f.Path)
		}
		if got := fmt.Sprint(c.By); got != tt.by || second != tt.at || strings.Join(paths, " ") != tt.fields {
			t.Errorf("%s: by %s in second %d: %v", tt.name, got, second, c.Fields)
		}
	}
}

// Evictions and the removal of an unowned finalizer leave managedFields as they were.
func TestBetweenWithUnrecordedItems(t *testing.T) {
	const ready, owned = `{"type":"Ready","status":"True"}`, `{"k:{\"type\":\"Ready\"}":{".":{},"f:status":{},"f:type":{}}}`
	for _, tt := range []struct{ name, fields, before, after, by string }{
		{"its item changes", owned, ready, `{"type":"Ready","status":"False"}`, "[x]"},
		{"an item is added", owned, ready, ready + `,{"type":"DisruptionTarget"}`, "[]"},
		{"another item is removed", owned, ready + `,{"type":"Other"}`, ready, "[]"},
		{"another field of its item changes", owned, ready, `{"type":"Ready","status":"True","reason":"r"}`, "[]"},
		{"its item is moved", owned, ready + `,{"type":"Other"}`, `{"type":"Other"},` + ready, "[]"},
		{"its atomic list grows", `{}`, ready, ready + `,{"type":"Other"}`, "[x]"},
		{"another value leaves a set", `{".":{},"v:\"a\"":{}}`, `"a","b"`, `"a"`, "[]"},
	} {
		version := func(items string) map[string]any {
			fields := parse(t, `{"list":[`+items+`]}`, "x 01 list")
			for _, e := range entries(fields) {
				e.fields["f:spec"] = parse(t, `{"f:list":`+tt.fields+`}`)["spec"]
			}
			return fields
		}
		if c := Between(version(tt.before), version(tt.after)); fmt.Sprint(c.By) != tt.by || c.At.IsZero() != (tt.by == "[]") {
			t.Errorf("%s: by %s at %v", tt.name, c.By, c.At)
		}
	}
}

func TestCompare(t *testing.T) {
	before := parse(t, `{"containers":[{"name":"a","image":"1"},{"name":"b","image":"1"}],"args":["x"],"labels":{"a.b/c":"1"},"gone":{"x":1}}`)
	after := parse(t, `{"containers":[{"name":"b","image":"2"},{"name":"c"}],"args":["x","y"],"labels":{"a.b/c":"2"}}`, "x 01 a")
	var got []string
	for _, f := range Compare(before, after) {
		got = append(got, fmt.Sprint(f.Path, " ", f.Before, " ", f.After))
	}
	want := `spec.args [x] [x y]
spec.containers[a] map[image:1 name:a] <nil>
spec.containers[b].image 1 2
spec.containers[c] <nil> map[name:c]
spec.gone map[x:1] <nil>
spec.labels[a.b/c] 1 2`
	if strings.Join(got, "\n") != want {
		t.Errorf("%s\nwant\n%s", strings.Join(got, "\n"), want)
	}
}

func TestDeletionBegan(t *testing.T) {
	fields := map[string]any{"metadata": map[string]any{"deletionTimestamp": "2026-01-02T03:04:35Z", "deletionGracePeriodSeconds": int64(30)}}
	if got := Between(parse(t, "1"), fields).At; !got.Equal(time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)) {
		t.Errorf("it began at %v", got)
	}
	fields = parse(t, `{"a":1}`, "x 03 a")
	was := parse(t, `{"a":1}`, "x 03 a")
	fields["metadata"].(map[string]any)["deletionTimestamp"] = "2026-01-02T03:04:06Z"
	if c := Between(was, fields); c.By != nil || c.At.Second() != 6 {
		t.Errorf("a deletion that begins: %+v", c)
	}
	if c := Created(parse(t, "1", "x 03 a")); c.At.Second() != 0 || fmt.Sprint(c.By) != "[x]" {
		t.Errorf("created: %+v", c)
	}
	if c := Last(parse(t, "1", "x 03 a", "y 02 b")); c.At.Second() != 3 || c.By != nil {
		t.Errorf("the last change: %+v", c)
	}
}
