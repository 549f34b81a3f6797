package lineage

import (
	"slices"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/notice"
)

// restoresAtStartup starts data that was restored from its parent at a revision, and makes some snapshots.
func (s *story) restoresAtStartup(w Writer, data string, revision int64, snapshots int) *story {
	return s.runs(w, data, snapshots).edits(func(r *Record) {
		r.Notices = []notice.Notice{{Kind: notice.OwnRestore, Series: r.Parent, Base: revision, Time: r.Since}}
	})
}

// acknowledges is keelson status --acknowledge on the server that has started last.
func (s *story) acknowledges() *story {
	open := s.catalog().Open(s.records[len(s.records)-1])
	return s.edits(func(r *Record) {
		for _, n := range open {
			r.Acknowledged = append(r.Acknowledged, n.Key())
		}
	})
}

func TestUnrestored(t *testing.T) {
	stale := func() *story { return afterA().restoresAtStartup(siteA, restoredA, 2, 9) } // dataA has the revisions 2 to 4
	ackRestore := func(r *Record) { r.Acknowledged = []string{r.Notices[0].Key()} }
	sibling := RestoredName(dataA)
	for name, c := range map[string]struct {
		story *story
		by    Writer
		held  []int64
	}{
		"the newest was restored":       {afterA().restoresAtStartup(siteA, restoredA, 4, 9), siteA, nil},
		"newer ones exist":              {stale(), siteA, []int64{3, 4}},
		"on a replacement":              {afterA().restoresAtStartup(siteB, restoredA, 2, 9), siteB, []int64{3, 4}},
		"only the restore is accepted":  {stale().edits(ackRestore), siteA, []int64{3, 4}},
		"they are accepted":             {stale().acknowledges(), siteA, nil},
		"and stay so":                   {stale().acknowledges().restoresAtStartup(siteA, restoredTwice, 13, 9), siteA, nil},
		"the data is lost again":        {stale().restoresAtStartup(siteA, restoredTwice, 13, 9), siteA, []int64{3, 4}},
		"the data moves":                {stale().runs(siteB, restoredA, 9), siteB, []int64{3, 4}},
		"the operator restores them":    {stale().runs(siteA, sibling, 9), siteA, nil},
		"an earlier state on purpose":   {afterA().runs(siteA, restoredA, 9), siteA, nil},
		"a drill beside its original":   {afterA().restoresAtStartup(siteB, restoredA, 4, 1).saves(dataA, 2), siteB, nil},
		"later data was left behind":    {afterA().runs(siteA, sibling, 1).restoresAtStartup(siteA, restoredA, 4, 9), siteA, []int64{5}},
		"a reset discards all the data": {stale().runs(siteA, resetData, 9), siteA, nil},
	} {
		catalog := c.story.catalog()
		own := catalog.Own(c.by)
		var held []int64
		for _, s := range catalog.Inventory.Snapshots {
			if Holds(catalog.Open(own), s) {
				held = append(held, s.Revision)
			}
		}
		if !slices.Equal(held, c.held) {
			t.Errorf("%s: the revisions %v are held, want %v", name, held, c.held)
		}
		expired := slices.Concat(catalog.Expired(own, 3, 0, c.story.now), catalog.Expired(own, 0, time.Hour, c.story.now))
		if slices.ContainsFunc(expired, func(s inventory.Snapshot) bool { return slices.Contains(c.held, s.Revision) }) {
			t.Errorf("%s: %v expire", name, expired)
		}
	}
}

func TestHoldsAllThatRollbackHasLost(t *testing.T) {
	open := []notice.Notice{{Kind: notice.Rollback, Series: dataA, Base: 5, Revision: 8, Timeline: 2}}
	for revision, want := range map[int64]bool{5: false, 6: true, 8: true, 9: false} {
		if Holds(open, inventory.Snapshot{ID: dataA, Revision: revision}) != want {
			t.Errorf("revision %d: want %v", revision, want)
		}
	}
	if !HoldsTimeline(open, 2) || HoldsTimeline(open, 1) {
		t.Error("the wrong timeline is held")
	}
}

func TestNewestFirst(t *testing.T) {
	for name, c := range map[string]struct {
		story *story
		want  []int64
	}{
		"one series":           {afterA(), []int64{4, 3, 2}},
		"back over a restore":  {afterA().runs(siteA, restoredA, 1), []int64{5, 4, 3, 2}},
		"the original goes on": {afterA().runs(siteB, restoredA, 1).saves(dataA, 1), []int64{5, 4, 3, 2}},
		"not over a reset":     {afterA().runs(siteA, resetData, 1), []int64{5}},
	} {
		var got []int64
		for _, s := range c.story.catalog().NewestFirst(c.story.records[len(c.story.records)-1]) {
			got = append(got, s.Revision)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
