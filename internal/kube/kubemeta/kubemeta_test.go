package kubemeta

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
)

// managed returns an object with entries such as "kubelet:07", for a write in that second of 1970.
func managed(entries string) []byte {
	var list []string
	for entry := range strings.FieldsSeq(entries) {
		name, second, _ := strings.Cut(entry, ":")
		list = append(list, fmt.Sprintf(`{"manager":%q,"time":"1970-01-01T00:00:%sZ"}`, name, second))
	}
	return []byte(`{"data":{"metadata":1},"metadata":{"managedFields":[` + strings.Join(list, ",") + `]}}`)
}

func TestWriter(t *testing.T) {
	for _, c := range []struct{ name, before, now, want string }{
		{"the newest entry", "", "a:10 b:30", "b"},
		{"a write that left no trace", "", "a:10", ""},
		{"a tie", "", "a:30 b:30", ""},
		{"a tie, with the previous version", "a:30 b:10", "a:30 b:30", "b"},
		{"twice in a second", "a:30", "a:30", "a"},
		{"an API server whose clock is behind", "a:10", "a:11", "a"},
	} {
		if got, _ := Read(managed(c.now)).Writer(Read(managed(c.before)), 30); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestIntent(t *testing.T) {
	const object = `{"metadata": {"generation":1, "labels":{"a":"2"}, "managedFields":[{"time":"3"}]}, "spec":{"status":"4\"},"}, "status":["5]"], "z":6}`
	for digit, counts := range map[string]bool{"1": false, "2": true, "3": false, "4": true, "5": false, "6": true} {
		if changed := Read([]byte(strings.Replace(object, digit, "0", 1))).Intent != Read([]byte(object)).Intent; changed != counts {
			t.Errorf("a change of %s counts: %v", digit, changed)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add(managed("a:10"))
	f.Add([]byte("k8s\x00\x12\x0a\x0a\x08\x4a\x00\x8a\x01\x03\x0a\x01a"))
	f.Add([]byte("/registry/a.io/ships/shop/argo"))
	f.Fuzz(func(t *testing.T, value []byte) {
		if m := Read(value); len(m.managers) > len(value) {
			t.Errorf("%d managers", len(m.managers))
		}
		if prefix := ResourcePrefix(string(value)); !bytes.HasPrefix(value, []byte(prefix)) {
			t.Errorf("the prefix is %q", prefix)
		}
	})
}
