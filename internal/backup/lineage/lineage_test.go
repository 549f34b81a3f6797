package lineage

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/base/system"
)

// story builds a location as servers would. Each step takes an hour.
type story struct {
	records   Records
	names     []string
	timelines []Timeline
	presumed  []string
	now       time.Time
}

func machine(name, place string) Writer { return Here(system.Host{}, name, "default", place) }

var (
	siteA, siteB, siteC = machine("a", "/data"), machine("b", "/data"), machine("c", "/data")
	movedA              = machine("a", "/new")
	oldDB, newDB        = machine("a", "postgres://old/k"), machine("a", "postgres://new/k")
	oldDBOnB, newDBOnB  = machine("b", oldDB.Place), machine("b", newDB.Place)
)

const dataA, dataB = "aaaaaaaaaaaaaaaa", "bbbbbbbbbbbbbbbb"

var (
	restoredA, resetData = RestoredName(dataA), ResetName()
	restoredTwice        = RestoredName(restoredA)
)

func (s *story) catalog() Catalog {
	c := NewCatalog(s.records, inventory.Parse(slices.Values(s.names)), s.timelines)
	c.Presumed = s.presumed
	return c
}

func (s *story) tick() time.Time {
	s.now = cmp.Or(s.now, time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)).Add(time.Hour)
	return s.now
}

// runs starts a server, which makes some snapshots.
func (s *story) runs(w Writer, data string, snapshots int) *story {
	r := s.catalog().Next(Store{Writer: w, Data: data, Every: time.Hour}, s.tick())
	return s.has(r).saves(r.Series, snapshots)
}

func (s *story) saves(series string, snapshots int) *story {
	for range snapshots {
		s.names = append(s.names, inventory.Snapshot{ID: series, Revision: int64(len(s.names) + 2), Time: s.tick()}.String())
	}
	return s
}

// ships adds a timeline.
func (s *story) ships(series string) *story {
	s.timelines = append(s.timelines, Timeline{Number: int64(len(s.timelines) + 1), Series: series, Newest: s.tick()})
	return s
}

// drilled marks the last snapshot as a drill's.
func (s *story) drilled() *story {
	last, _ := inventory.ParseName(s.names[len(s.names)-1])
	return s.marks(last.DrillMarker())
}

func (s *story) marks(name string) *story {
	s.names = append(s.names, name)
	return s
}

func (s *story) presumes(series string) *story {
	s.presumed = append(s.presumed, series)
	return s
}

// starts is runs for a server that needs more description, and makes no snapshot.
func (s *story) starts(store Store) *story {
	store.Every = time.Hour
	return s.has(s.catalog().Next(store, s.tick()))
}

// edits changes the last record.
func (s *story) edits(edit func(*Record)) *story {
	edit(&s.records[len(s.records)-1])
	return s
}

// prepares is a restore whose server does not start.
func (s *story) prepares(w Writer, data string) *story {
	return s.runs(w, data, 0).edits(func(r *Record) { r.Served = false })
}

// unlinked is for a server that could not read the earlier records.
func (s *story) unlinked() *story { return s.edits(func(r *Record) { r.Parent, r.Replaces = "", "" }) }

// copyOf returns the series of dataA on another writer.
func copyOf(w Writer) string { return halfName(dataA) + w.hash() }

func (s *story) has(r Record) *story {
	s.records = Merge(s.records, Records{r})
	return s
}

func (s *story) at(now time.Time) *story {
	s.now = now
	return s
}

func afterA() *story { return new(story).runs(siteA, dataA, 3) }

// FuzzRecord: whatever another site has stored, the rules end, and a server keeps its own snapshots.
func FuzzRecord(f *testing.F) {
	f.Add(Record{Seq: 1 << 50, Series: dataB, Data: dataA, Parent: dataB, Replaces: dataA, Writer: siteB}.encode())
	f.Fuzz(func(t *testing.T, text []byte) {
		r, _ := decode(text)
		s := afterA()
		s.records = Merge(s.records, Records{r})
		c := s.runs(siteA, dataA, 1).catalog()
		own := c.Own(siteA)
		c.Choose(siteC)
		if slices.ContainsFunc(c.Expired(own, 1, 0, s.now), func(old inventory.Snapshot) bool { return old.ID == own.Series }) {
			t.Error("the current snapshots expire")
		}
	})
}
