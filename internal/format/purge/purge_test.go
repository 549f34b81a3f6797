package purge

import (
	"testing"

	"github.com/keelson-io/keelson/internal/format/pack"
)

func example() (key, value []byte) {
	p := Purge{Ranges: pack.Ranges{{From: "b", End: "d"}, {From: "\xff"}}, Revision: 10}
	p.Spare("b", 7)
	return p.Encode()
}

func TestCovers(t *testing.T) {
	key, value := example()
	if got := string(key) + " " + string(value); got != `.keelson/purges/9a64ee7320d70d483e174c2a9b38b2f9 {"ranges":[["Yg==","ZA=="],["/w==",""]],"revision":10,"time":"0001-01-01T00:00:00Z","spared":"foPDVS115YE="}` {
		t.Errorf("the stored form has changed: %s", got)
	}
	p, ok := Decode(key, value, 11)
	for _, c := range []struct {
		key      string
		revision int64
		want     bool
	}{{"a", 5, false}, {"b", 5, true}, {"b", 7, false}, {"c", 7, true}, {"c", 10, true}, {"c", 11, false}, {"d", 5, false}, {"\xffz", 5, true}} {
		if !ok || (List{p}).Covers(c.key, c.revision) != c.want {
			t.Errorf("%+v, decoded: %t", c, ok)
		}
	}
	if _, ok := Decode(key, value, 10); ok {
		t.Error("a purge of later revisions is accepted")
	}
	if _, ok := Decode([]byte(Prefix+"other"), value, 11); ok {
		t.Error("a purge under another key is accepted")
	}
}

func FuzzDecode(f *testing.F) {
	key, value := example()
	f.Add(value)
	f.Fuzz(func(t *testing.T, value []byte) {
		if p, ok := Decode(key, value, 11); ok && (List{p}.Covers("a", 5) || List{p}.Covers("b", 11)) {
			t.Errorf("%q covers more than its key and revision allow", value)
		}
	})
}
