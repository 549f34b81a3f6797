package purge

import (
	"slices"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/history/pack"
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
	p, ok := Decode(key, value, 11, 11)
	for _, c := range []struct {
		key      string
		revision int64
		want     bool
	}{{"a", 5, false}, {"b", 5, true}, {"b", 7, false}, {"c", 7, true}, {"c", 10, true}, {"c", 11, false}, {"d", 5, false}, {"\xffz", 5, true}} {
		if !ok || (List{p}).Covers(c.key, c.revision) != c.want {
			t.Errorf("%+v, decoded: %t", c, ok)
		}
	}
	if _, ok := Decode(key, value, 10, 10); ok {
		t.Error("a purge of later revisions is accepted")
	}
	if _, ok := Decode([]byte(Prefix+"other"), value, 11, 11); ok {
		t.Error("a purge under another key is accepted")
	}
}

func FuzzDecode(f *testing.F) {
	key, value := example()
	f.Add(value)
	f.Fuzz(func(t *testing.T, value []byte) {
		if p, ok := Decode(key, value, 11, 11); ok && (List{p}.Covers("a", 5) || List{p}.Covers("b", 11)) {
			t.Errorf("%q covers more than its key and revision allow", value)
		}
	})
}

func TestDecodeRejectsCopies(t *testing.T) {
	key, value := (&Purge{Ranges: pack.Everything, Revision: 10, Created: 11}).Encode()
	for created, want := range map[int64]bool{11: true, 12: false} {
		if _, ok := Decode(key, value, created, 20); ok != want {
			t.Errorf("created at %d: %t", created, ok)
		}
	}
}

func at(revision, second int64) Purge {
	return Purge{Ranges: pack.Ranges{{From: "b", End: "d"}}, Revision: revision, Recorded: revision + 1, Time: time.Unix(second, 0)}
}

func TestWithout(t *testing.T) {
	for name, c := range map[string]struct {
		have Purge
		lost bool
	}{
		"the same":                 {at(10, 10), false},
		"renewed below":            {at(5, 10), false},
		"earlier":                  {at(5, 5), true},
		"later, after a restore":   {at(5, 20), false},
		"later, with a slow clock": {at(20, 5), false},
		"of other keys":            {Purge{Ranges: pack.Everything, Revision: 20}, true},
	} {
		lost := List{at(7, 7), at(10, 10)}.Without(List{c.have})
		if len(lost) > 1 || (lost.Newest().Revision == 10) != c.lost {
			t.Errorf("%s: %v", name, lost)
		}
	}
}

func TestRenew(t *testing.T) {
	original := at(10, 10)
	original.Spare("b", 3)
	p := original
	p.Limit(5)
	if got := p.Renew(map[string]int64{"a": 2, "b": 3, "c": 4, "c2": 6}, List{p}.Covers); !slices.Equal(got, []string{"c"}) {
		t.Errorf("revived: %v", got)
	}
	key, value := p.Encode()
	p, _ = Decode(key, value, 7, 7)
	l := List{p}
	for claim, holds := range map[string]bool{
		"the original is unchanged":            List{original}.Covers("c", 4),
		"past versions are purged":             l.Covers("c", 2),
		"the current version stays":            !l.Covers("c", 4),
		"its key stays marked":                 l.Revived("c", AnyVersion) && !l.Revived("b", AnyVersion),
		"only the same keys supersede it":      p.Supersedes(p.ID(), p.Time) && !(&Purge{Time: p.Time}).Supersedes(p.ID(), p.Time),
		"backups hide it":                      l.Hides("c", 4),
		"a later purge settles it":             !append(l, at(8, 20)).Revived("c", 4),
		"an earlier purge does not":            append(l, at(2, 2)).Revived("c", 4),
		"new writes stay":                      !l.ForBackup(time.Unix(11, 0)).Hides("c", 8),
		"discarded writes stay purged":         l.ForBackup(time.Unix(9, 0)).Hides("c", 8),
		"a tenant sees only its part":          slices.Equal(l.Within(pack.Ranges{{From: "c"}}).Ranges(), pack.Ranges{{From: "c", End: "d"}}),
		"another tenant sees nothing":          len(l.Within(pack.Ranges{{From: "d"}})) == 0,
		"a renewal does not change a purge ID": p.ID() == original.ID(),
	} {
		if !holds {
			t.Errorf("not true: %s", claim)
		}
	}
}
