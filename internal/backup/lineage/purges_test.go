package lineage

import (
	"testing"
	"time"
)

func TestInherits(t *testing.T) {
	record := func(series, parent, machine string, since int64) Record {
		return Record{Series: series, Parent: parent, Writer: Here(machine, machine, "/"+machine), Since: time.Unix(since, 0)}
	}
	rs := Records{
		record("first", "", "a", 0), record("clone", "first", "b", 10), record("restored", "first", "a", 20),
		record("restored clone", "clone", "b", 30), record("new machine", "first", "c", 40), record("reset", "", "a", 50),
	}
	for _, c := range []struct {
		data, purged string
		at           int64
		want         bool
	}{
		{"first", "first", 5, true},
		{"restored", "first", 99, true},
		{"first", "restored", 25, true},
		{"new machine", "restored", 25, true},
		{"clone", "first", 5, true},
		{"clone", "first", 15, false},
		{"restored clone", "first", 15, false},
		{"first", "clone", 15, false},
		{"restored", "clone", 15, false},
		{"reset", "first", 5, false},
	} {
		if rs.Inherits(rs.Of(c.data), c.purged, time.Unix(c.at, 0)) != c.want {
			t.Errorf("%+v", c)
		}
	}
}
