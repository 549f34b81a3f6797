package lineage

import (
	"slices"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/base/system"
)

func TestInherits(t *testing.T) {
	record := func(series, parent, machine string, since int64) Record {
		return Record{Series: series, Parent: parent, Writer: Here(system.Host{}, machine, machine, "/"+machine), Since: time.Unix(since, 0)}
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

func TestSources(t *testing.T) {
	for name, c := range map[string]struct {
		story  *story
		writer Writer
		want   int
	}{
		"after a reset":               {afterA().runs(siteA, resetData, 0), siteA, 2},
		"beside another site":         {afterA().runs(siteB, dataB, 1), siteA, 1},
		"a new machine":               {afterA(), siteC, 1},
		"a new machine after a drill": {afterA().runs(siteB, restoredA, 1).saves(dataA, 1), siteC, 1},
		"a new machine among sites":   {afterA().runs(siteB, dataB, 1), siteC, 0},
	} {
		if got := c.story.catalog().Sources(c.writer, ""); len(got) != c.want || slices.Contains(got, dataA) != (c.want > 0) {
			t.Errorf("%s: %v", name, got)
		}
	}
}
