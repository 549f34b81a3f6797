package lineage

import (
	"slices"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/backup/notice"
)

func TestExpired(t *testing.T) {
	behind := func(r *Record) { r.Notices = []notice.Notice{{Kind: notice.Behind, Series: dataA}} }
	accept := func(r *Record) { r.Acknowledged = []string{r.Notices[0].Key()} }
	later := func(r *Record) { r.Notices = []notice.Notice{{Kind: notice.Rollback, Series: dataA, Revision: 3}} }
	for name, c := range map[string]struct {
		story              *story
		by                 Writer
		expired, leftovers int
	}{
		"just restored":                     {afterA().runs(siteA, restoredA, 1), siteA, 1, 0},
		"the last one stays":                {afterA().runs(siteA, restoredA, 3), siteA, 2, 0},
		"for one period":                    {afterA().runs(siteA, restoredA, 4), siteA, 3, 0},
		"a record has expired":              {afterA().runs(siteA, restoredA, 4).unlinked(), siteA, 3, 0},
		"another machine's wait":            {afterA().runs(siteB, restoredA, 3), siteB, 0, 1},
		"and its last stays for good":       {afterA().runs(siteB, restoredA, 9), siteB, 2, 1},
		"its server still runs":             {afterA().runs(siteB, restoredA, 9).saves(dataA, 1), siteB, 0, 0},
		"a clone beside its original":       {afterA().runs(siteB, dataA, 9).runs(siteA, dataA, 0), siteB, 0, 0},
		"a site that looks alike":           {afterA().runs(siteA, restoredA, 9).saves(dataA, 1), siteA, 0, 1},
		"moved, or an offline site's clone": {afterA().runs(siteB, dataA, 9), siteB, 2, 1},
		"an old clone of an offline site":   {afterA().runs(siteB, dataA, 9).edits(behind), siteB, 0, 0},
		"that clone moves":                  {afterA().runs(siteB, dataA, 3).edits(behind).runs(siteC, dataA, 9), siteC, 2, 1},
		"interim data, and then moved":      {afterA().runs(siteA, restoredA, 3).runs(siteA, dataA, 0).edits(accept).runs(siteB, dataA, 9), siteB, 4, 2},
		"moved twice":                       {afterA().runs(siteB, dataA, 3).runs(siteC, dataA, 9), siteC, 4, 2},
		"moved on its machine":              {afterA().runs(movedA, dataA, 9), movedA, 2, 1},
		"another site":                      {afterA().runs(siteB, dataB, 9), siteB, 0, 0},
		"a clone's past":                    {afterA().runs(siteB, dataA, 3).runs(siteB, restoredA, 1).runs(siteA, dataA, 9), siteA, 0, 0},
		"before a reset":                    {afterA().runs(siteA, resetData, 9), siteA, 0, 1},
		"the state before a rollback":       {afterA().runs(siteA, restoredA, 9).edits(later), siteA, 2, 0},
		"interim data":                      {afterA().runs(siteA, restoredA, 1).runs(siteA, restoredTwice, 2).runs(siteA, dataA, 9), siteA, 1, 0},
	} {
		catalog := c.story.catalog()
		expired, leftovers := catalog.Expired(catalog.Own(c.by), 3, 0, c.story.now), catalog.Leftovers(catalog.Own(c.by))
		if len(expired) != c.expired || len(leftovers) != c.leftovers {
			t.Errorf("%s: %v expire and %v are left, want %d and %d", name, expired, leftovers, c.expired, c.leftovers)
		}
	}
	s := afterA().runs(siteA, restoredA, 3)
	for age, want := range map[time.Duration]int{0: 0, 9 * time.Hour: 0, 5 * time.Hour: 1, time.Hour: 3} {
		if got := s.catalog().Expired(s.records.Own(siteA), 0, age, s.now); len(got) != want {
			t.Errorf("with an age of %s: %v, want %d", age, got, want)
		}
	}
	s = afterA().runs(siteA, restoredA, 1)
	if got := s.catalog().Expired(s.records.Own(siteA), 0, time.Hour, s.now.AddDate(9, 0, 0)); len(got) != 4-LeastKept {
		t.Errorf("with a clock that runs ahead: %v", got)
	}
}

func TestObsolete(t *testing.T) {
	for name, c := range map[string]struct {
		story *story
		want  []int // indexes of its records
	}{
		"with snapshots":               {afterA(), nil},
		"without":                      {new(story).runs(siteA, dataA, 0).runs(siteA, restoredA, 0), []int{0, 1}},
		"renewed":                      {afterA().prepares(siteB, restoredA).runs(siteA, dataA, 0), []int{0}},
		"another site's":               {new(story).runs(siteB, dataB, 0).runs(siteA, dataA, 1), nil},
		"the parent has snapshots":     {afterA().runs(siteA, restoredA, 0), nil},
		"the link to another machine":  {new(story).runs(siteB, dataA, 0).runs(siteA, restoredA, 0), []int{0}},
		"another node's is no renewal": {afterA().starts(Store{Writer: siteB, Data: dataA, Member: true}), nil},
	} {
		for range keptRecords {
			c.story.runs(siteA, RestoredName(c.story.records.Own(siteA).Data), 0)
		}
		var got []int
		for _, r := range c.story.catalog().obsolete(c.story.records.Own(siteA)) {
			got = append(got, slices.IndexFunc(c.story.records, func(o Record) bool { return o.Seq == r.Seq }))
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

// Without its record, a timeline would pass for another store's.
func TestRecordsOfCluster(t *testing.T) {
	s, data := new(story), dataA
	for range keptRecords {
		data = RestoredName(data)
		for _, node := range []Writer{siteA, siteB, siteC} {
			s.starts(Store{Writer: node, Data: data, Member: true})
		}
	}
	if gone := s.catalog().obsolete(s.records.Own(siteA)); len(gone) > 0 {
		t.Errorf("%d records of the last series are obsolete", len(gone))
	}
}

func TestRetired(t *testing.T) {
	for name, c := range map[string]struct {
		story *story
		want  []string
	}{
		"its own past":              {afterA().runs(siteA, restoredA, 1).runs(siteA, resetData, 1), []string{dataA, restoredA, resetData}},
		"a site that looks alike":   {afterA().runs(siteA, dataB, 1).saves(dataA, 1), []string{dataB}},
		"a neighbor":                {afterA().runs(siteB, dataB, 0), []string{dataA}},
		"an offline site's drill":   {new(story).runs(siteB, dataA, 1).runs(siteA, restoredA, 1), []string{restoredA}},
		"a machine without backups": {new(story).runs(siteB, dataA, 0).runs(siteA, restoredA, 1), []string{dataA, restoredA}},
	} {
		slices.Sort(c.want)
		if got := c.story.catalog().Retired(c.story.records.Own(siteA)); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
