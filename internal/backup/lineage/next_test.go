package lineage

import (
	"cmp"
	"testing"
	"time"
)

func TestFirstRecord(t *testing.T) {
	founder := Store{Writer: siteA, Data: dataB, Founded: dataA, Member: true}
	follower := Store{Writer: siteB, Data: dataB, Member: true}
	orphan := OrphanName()
	cloned := func() *story { return afterA().runs(siteB, dataA, 1) }
	for name, c := range map[string]struct {
		story          *story
		store          Store
		began          Event
		series, parent string
	}{
		"new":                        {afterA(), Store{Writer: siteB, Data: dataB}, Created, dataB, ""},
		"upgraded":                   {new(story).saves(dataA, 1), Store{Writer: siteA, Data: dataA}, Created, dataA, ""},
		"reset":                      {afterA(), Store{Writer: siteA, Data: resetData}, Reset, resetData, ""},
		"restored":                   {afterA(), Store{Writer: siteB, Data: restoredA}, Restored, restoredA, dataA},
		"restored beside a clone":    {cloned(), Store{Writer: siteA, Data: restoredA}, Restored, restoredA, dataA},
		"restored from a saved file": {afterA(), Store{Writer: siteA, Data: orphan}, Restored, orphan, ""},
		"moved":                      {afterA(), Store{Writer: siteB, Data: dataA}, Copied, copyOf(siteB), dataA},
		"moved beside a clone":       {cloned(), Store{Writer: siteC, Data: dataA, Carried: afterA().records[0]}, Copied, copyOf(siteC), dataA},
		"replaced in its directory":  {afterA(), Store{Writer: siteA, Data: dataB, Carried: afterA().records[0]}, Created, dataB, ""},
		"renamed while it runs":      {afterA(), Store{Writer: siteB, Data: dataA, Last: afterA().records[0]}, Created, dataA, ""},
		"another instance":           {new(story).runs(oldDB, dataA, 1), Store{Writer: oldDBOnB, Data: dataA}, Created, dataA, ""},
		"a replaced database":        {new(story).runs(oldDB, dataA, 1), Store{Writer: oldDBOnB, Data: dataB}, Created, dataB, ""},
		"a new URL":                  {new(story).runs(oldDB, dataA, 1), Store{Writer: newDB, Data: dataA}, Copied, copyOf(newDB), dataA},
		"a founder":                  {afterA(), founder, Clustered, dataB, dataA},
		"a founder after its peer":   {afterA().starts(follower), founder, Clustered, dataB, dataA},
		"a peer after its founder":   {afterA().starts(founder), follower, Clustered, dataB, dataA},
	} {
		r := c.story.starts(c.store).records.Own(c.store.Writer)
		if r.Began != c.began || r.Series != c.series || r.Parent != c.parent {
			t.Errorf("%s: %+v", name, r)
		}
	}
	unaware := afterA().starts(founder).starts(follower).unlinked()
	if unaware.records.Of(dataB).Parent != dataA {
		t.Error("a peer's record hides the parent")
	}
}

func TestDataThatComesBack(t *testing.T) {
	renamed := afterA().runs(siteB, dataA, 1)
	restored := afterA().runs(siteA, restoredA, 0)
	mounted := siteA
	mounted.Mount = "/data"
	for name, c := range map[string]struct {
		story             *story
		store             Store
		renewed, reported bool
	}{
		"after a restart":                {afterA(), Store{Carried: afterA().records[0]}, false, false},
		"with another schedule":          {afterA(), Store{Every: time.Minute}, true, false},
		"on a volume":                    {afterA(), Store{Writer: mounted}, true, false},
		"beside another site":            {afterA().runs(siteB, dataB, 1).runs(siteB, RestoredName(dataB), 1), Store{}, false, false},
		"beside another node":            {afterA().starts(Store{Writer: movedA, Data: dataA, Member: true}), Store{}, false, false},
		"beside another server":          {afterA().runs(movedA, dataB, 1).saves(dataA, 1), Store{}, false, false},
		"after other data":               {new(story).runs(siteA, dataB, 1).runs(siteA, dataA, 1), Store{}, false, false},
		"a restore ran in its place":     {restored, Store{Carried: restored.records[1]}, true, true},
		"a site looks alike":             {afterA().runs(siteA, dataB, 0).saves(dataA, 1), Store{}, true, true},
		"a reset never ran":              {afterA().prepares(siteA, resetData), Store{}, true, false},
		"a replacement ran":              {afterA().runs(siteB, restoredA, 1), Store{}, true, true},
		"a clone ran":                    {afterA().runs(siteB, dataA, 1), Store{}, true, false},
		"the old path is set again":      {afterA().runs(movedA, dataA, 1), Store{}, true, true},
		"an import ran at another path":  {afterA().runs(movedA, dataB, 1), Store{}, true, true},
		"a drill ran beside it":          {afterA().runs(siteB, restoredA, 1), Store{Running: true}, true, false},
		"it has answered the drill":      {afterA().runs(siteB, restoredA, 1).starts(Store{Writer: siteA, Data: dataA, Running: true}), Store{}, false, false},
		"the host has its old name back": {renamed, Store{Carried: renamed.records.Own(siteB)}, true, false},
	} {
		if c.store.Writer.Place == "" {
			c.store.Writer = siteA
		}
		c.store.Data, c.store.Every = dataA, cmp.Or(c.store.Every, time.Hour)
		r := c.story.catalog().Next(c.store, c.story.tick())
		if c.reported != (len(r.Notices) == 1) || c.renewed == c.story.records.has(r) {
			t.Errorf("%s: %+v", name, r)
		}
		c.story.has(r)
	}
	if stores := renamed.catalog().Stores(); len(stores) != 1 || len(renamed.catalog().Leftovers(stores[0])) != 1 {
		t.Errorf("the renamed host counts as %+v", stores)
	}
}

func TestDiscarded(t *testing.T) {
	accept := func(r *Record) { r.Acknowledged = []string{r.Notices[0].Key()} }
	for name, c := range map[string]struct {
		story       *story
		old, series string
		want        bool
	}{
		"reset":                  {afterA().runs(siteA, resetData, 0), dataA, resetData, true},
		"started empty":          {afterA().runs(siteA, dataB, 0), dataA, dataB, false},
		"another site was reset": {afterA().runs(siteB, resetData, 0), dataA, resetData, false},
		"used since the reset":   {afterA().runs(siteA, resetData, 0).runs(siteA, dataA, 0), dataA, resetData, false},
		"interim":                {afterA().runs(siteA, dataB, 0).runs(siteA, dataA, 0), dataB, dataA, false},
		"interim, acknowledged":  {afterA().runs(siteA, dataB, 0).runs(siteA, dataA, 0).edits(accept), dataB, dataA, true},
	} {
		if c.story.records.Discarded(c.old, c.series) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}

func TestMigratedFrom(t *testing.T) {
	const second = "cccccccccccccccc"
	s := afterA().runs(siteB, dataB, 0).starts(Store{Writer: siteA, Data: second, Founded: MigratedName(dataA), Member: true})
	s.runs(siteA, resetData, 0)
	for label, c := range map[string]struct {
		name, series string
		want         bool
	}{
		"the previous attempt": {MigratedName(second), second, true},
		"an earlier attempt":   {MigratedName(second), dataA, true},
		"its own series":       {MigratedName(dataA), second, false},
		"another site":         {MigratedName(second), dataB, false},
		"across a reset":       {MigratedName(resetData), dataA, false},
		"a restore":            {RestoredName(second), dataA, false},
		"a damaged timeline":   {MigratedName("unrecorded"), "", false},
	} {
		if s.records.MigratedFrom(c.name, c.series) != c.want {
			t.Errorf("%s: want %t", label, c.want)
		}
	}
}

func TestGrewFrom(t *testing.T) {
	founder := Store{Writer: siteA, Data: dataB, Founded: dataA, Member: true}
	follower := Store{Writer: siteB, Data: dataB, Member: true}
	clone := Store{Writer: movedA, Data: dataB, Founded: dataA, Member: true}
	shipped := func() *story { return afterA().ships(dataA) }
	for name, c := range map[string]struct {
		story  *story
		series string
		want   bool
	}{
		"a peer after its founder":   {shipped().starts(founder).starts(follower), dataB, true},
		"a founder after its peer":   {shipped().starts(follower).starts(founder), dataB, true},
		"the founder has no record":  {shipped().starts(follower), dataB, false},
		"another cluster":            {shipped().starts(founder), resetData, false},
		"a clone has grown":          {shipped().starts(clone), dataB, false},
		"the original has continued": {afterA().starts(founder).ships(dataA), dataB, false},
		"another store's timeline":   {afterA().runs(siteA, resetData, 0).ships(resetData).starts(founder), dataB, false},
		"a restore":                  {shipped().runs(siteA, restoredA, 0), restoredA, false},
	} {
		if c.story.catalog().GrewFrom(c.series, c.story.timelines[0]) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}
