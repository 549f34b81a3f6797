package lineage

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
)

// story builds a location as servers would. Each step takes an hour.
type story struct {
	records Records
	names   []string
	now     time.Time
}

func machine(name, place string) Writer { return Here(name, "default", place) }

var (
	siteA, siteB, siteC = machine("a", "/data"), machine("b", "/data"), machine("c", "/data")
	movedA              = machine("a", "/new")
)

const dataA, dataB = "aaaaaaaaaaaaaaaa", "bbbbbbbbbbbbbbbb"

var restoredA, resetData = RestoredName(dataA), ResetName()

func (s *story) catalog() Catalog {
	return NewCatalog(s.records, inventory.Parse(slices.Values(s.names)), nil)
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

func (s *story) has(r Record) *story {
	s.records = Merge(s.records, Records{r})
	return s
}

func (s *story) at(now time.Time) *story {
	s.now = now
	return s
}

func afterA() *story { return new(story).runs(siteA, dataA, 3) }

func TestChoose(t *testing.T) {
	const several = "several"
	newURL := new(story).runs(machine("b", "postgres://old/k"), dataA, 1).runs(machine("a", "postgres://new/k"), dataA, 0).
		runs(machine("b", "postgres://old/k"), dataA, 1).runs(machine("b", "postgres://new/k"), dataA, 1)
	for name, c := range map[string]struct {
		story *story
		by    Writer
		want  string
		is    Relation
	}{
		"dead disk":                         {afterA(), siteA, dataA, Own},
		"replacement":                       {afterA(), siteB, dataA, OtherMachine},
		"other path":                        {afterA(), movedA, dataA, OtherPlace},
		"shared, the other is higher":       {afterA().runs(siteB, dataB, 1), siteA, dataA, Own},
		"shared, a third machine":           {afterA().runs(siteB, dataB, 1), siteC, several, OtherMachine},
		"second loss":                       {afterA().runs(siteA, restoredA, 1), siteA, restoredA, Own},
		"second loss at once":               {afterA().runs(siteA, restoredA, 0), siteA, dataA, Own},
		"second replacement":                {afterA().runs(siteB, restoredA, 1), siteC, restoredA, OtherMachine},
		"a copy ran beside it":              {afterA().runs(siteB, restoredA, 1).runs(siteA, dataA, 0), siteA, dataA, Own},
		"back from a stand-in":              {afterA().runs(siteB, restoredA, 1), siteA, several, Own},
		"empty while the backups were away": {afterA().has(Record{Seq: 1 << 50, Series: dataB, Writer: siteA, Since: time.Unix(1<<32, 0)}), siteA, dataA, Own},
		"a database's new URL":              {newURL, machine("c", "postgres://new/k"), newURL.records[1].Series, OtherMachine},
		"both copies run":                   {afterA().runs(siteB, restoredA, 1).runs(siteA, dataA, 0), siteC, several, OtherMachine},
		"the original is back":              {afterA().runs(siteA, restoredA, 1).runs(siteA, dataA, 0), siteA, dataA, Own},
		"cloned":                            {afterA().runs(siteB, dataA, 1), siteA, dataA, Own},
		"moved, and set back":               {afterA().runs(movedA, restoredA, 1), siteA, restoredA, OtherPlace},
		"two sites look alike":              {afterA().runs(siteA, dataB, 1).saves(dataA, 1), siteA, several, Own},
		"started empty":                     {afterA().runs(siteA, dataB, 0), siteA, dataA, Own},
		"reset":                             {afterA().runs(siteA, resetData, 1), siteA, resetData, Own},
		"reset, then replaced":              {afterA().runs(siteA, resetData, 1), siteB, resetData, OtherMachine},
		"earlier release":                   {new(story).saves(dataA, 2).saves(restoredA, 1), siteA, restoredA, Unrecorded},
		"earlier release, two stores":       {new(story).saves(dataA, 2).saves(dataB, 1), siteA, several, Unrecorded},
		"reset before the clock is set":     {afterA().at(time.Unix(0, 0)).runs(siteA, resetData, 1), siteA, resetData, Own},
		"rolled back":                       {afterA().saves(restoredA, 1), siteA, restoredA, Unrecorded},
		"upgraded":                          {new(story).saves(dataA, 2).saves(dataB, 1).runs(siteA, dataA, 0), siteA, dataA, Own},
	} {
		got := c.story.catalog().Choose(c.by)
		if got.Rival.Exists() {
			got.Series = several
		}
		if got.Series != c.want || got.Relation != c.is || got.Reset || got.Stranger {
			t.Errorf("%s: %+v", name, got)
		}
	}
	if got := afterA().runs(siteA, resetData, 0).catalog().Choose(siteA); !got.Reset {
		t.Errorf("a reset without a backup: %+v", got)
	}
	if got := afterA().runs(siteB, dataB, 0).catalog().Choose(siteB); !got.Stranger {
		t.Errorf("a site without a backup: %+v", got)
	}
}

func TestDataThatComesBack(t *testing.T) {
	renamed := afterA().runs(siteB, dataA, 1)
	for name, c := range map[string]struct {
		story    *story
		store    Store
		reported bool
	}{
		"after a restart":               {afterA(), Store{}, false},
		"a restore ran in its place":    {afterA().runs(siteA, restoredA, 0), Store{}, true},
		"a replacement ran":             {afterA().runs(siteB, restoredA, 1), Store{}, true},
		"the old path is set again":     {afterA().runs(movedA, dataA, 1), Store{}, true},
		"an import ran at another path": {afterA().runs(movedA, dataB, 1), Store{}, true},
		"a drill ran beside it":         {afterA().runs(siteB, restoredA, 1), Store{Running: true}, false},
		"the host has its name back":    {renamed, Store{Carried: renamed.records.Own(siteB)}, false},
	} {
		c.store.Writer, c.store.Data = siteA, dataA
		r := c.story.catalog().Next(c.store, c.story.tick())
		c.story.records = Merge(c.story.records, Records{r})
		if c.reported != (len(r.Notices) == 1) {
			t.Errorf("%s: %+v", name, r.Notices)
		}
	}
	if stores := renamed.catalog().Stores(); len(stores) != 1 {
		t.Errorf("the renamed host counts as %+v", stores)
	}
}

func TestDecide(t *testing.T) {
	some := Record{Series: dataA}
	own, foreign := Choice{Record: some}, Choice{Record: some, Relation: OtherMachine}
	moved := Choice{Record: some, Relation: OtherPlace}
	for name, c := range map[string]struct {
		EmptyStart
		any, ownOnly Outcome
	}{
		"no backup":                   {EmptyStart{LogLacks: true}, StartEmpty, StartEmpty},
		"no backup, data elsewhere":   {EmptyStart{Elsewhere: Present}, RefuseElsewhere, RefuseElsewhere},
		"own":                         {EmptyStart{Choice: own}, Restore, Restore},
		"own, volume missing":         {EmptyStart{Choice: own, Unmounted: true}, RefuseUnmounted, RefuseUnmounted},
		"own, log taken":              {EmptyStart{Choice: own, LogLacks: true}, RefuseLog, RefuseLog},
		"other location with data":    {EmptyStart{Choice: moved, Elsewhere: Present}, RefuseElsewhere, RefuseElsewhere},
		"other location, cannot tell": {EmptyStart{Choice: moved, Elsewhere: Unknown}, Restore, RefuseElsewhere},
		"other location is gone":      {EmptyStart{Choice: moved}, Restore, Restore},
		"other machine":               {EmptyStart{Choice: foreign}, Restore, RefuseForeign},
		"earlier release":             {EmptyStart{Choice: Choice{Record: some, Relation: Unrecorded}}, Restore, RefuseForeign},
		"earlier release, here":       {EmptyStart{Choice: Choice{Record: some, Relation: Presumed}}, Restore, Restore},
		"own data had no backup":      {EmptyStart{Choice: Choice{Record: some, Stranger: true}}, RefuseForeign, RefuseForeign},
		"several":                     {EmptyStart{Choice: Choice{Record: some, Rival: some}}, RefuseSeveral, RefuseSeveral},
		"reset":                       {EmptyStart{Choice: Choice{Record: some, Reset: true}, OwnReset: true}, StartOver, StartOver},
		"another machine's reset":     {EmptyStart{Choice: Choice{Record: some, Reset: true}}, RefuseForeign, RefuseForeign},
	} {
		for ownOnly, want := range map[bool]Outcome{false: c.any, true: c.ownOnly} {
			c.OwnOnly = ownOnly
			if got := c.Decide(); got != want {
				t.Errorf("%s, own only %t: %d, want %d", name, ownOnly, got, want)
			}
		}
	}
}

func TestExpired(t *testing.T) {
	for name, c := range map[string]struct {
		story *story
		by    Writer
		want  int
	}{
		"just restored":               {afterA().runs(siteA, restoredA, 1), siteA, 1},
		"the last one stays":          {afterA().runs(siteA, restoredA, 3), siteA, 2},
		"for one period":              {afterA().runs(siteA, restoredA, 4), siteA, 3},
		"another machine's wait":      {afterA().runs(siteB, restoredA, 3), siteB, 0},
		"and its last stays for good": {afterA().runs(siteB, restoredA, 9), siteB, 2},
		"its server still runs":       {afterA().runs(siteB, restoredA, 9).saves(dataA, 1), siteB, 0},
		"a clone beside its original": {afterA().runs(siteB, dataA, 9).runs(siteA, dataA, 0), siteB, 0},
		"a site that looks alike":     {afterA().runs(siteA, restoredA, 9).saves(dataA, 1), siteA, 0},
		"a clone of an offline site":  {afterA().runs(siteB, dataA, 9), siteB, 0},
		"moved on its machine":        {afterA().runs(movedA, dataA, 9), movedA, 2},
		"another site":                {afterA().runs(siteB, dataB, 9), siteB, 0},
		"before a reset":              {afterA().runs(siteA, resetData, 9), siteA, 0},
	} {
		catalog := c.story.catalog()
		if got := catalog.Expired(catalog.Own(c.by), 3, 0, c.story.now); len(got) != c.want {
			t.Errorf("%s: %v, want %d", name, got, c.want)
		}
	}
	s := afterA().runs(siteA, restoredA, 3)
	for age, want := range map[time.Duration]int{0: 0, 9 * time.Hour: 0, 5 * time.Hour: 1, time.Hour: 3} {
		if got := s.catalog().Expired(s.records.Own(siteA), 0, age, s.now); len(got) != want {
			t.Errorf("with an age of %s: %v, want %d", age, got, want)
		}
	}
}

func TestSameMachine(t *testing.T) {
	read := func(host, id string, addresses ...string) Writer {
		root := fstest.MapFS{"etc/machine-id": {Data: []byte(id + "\n")}, "sys/class/net/veth/address": {Data: []byte(host)}}
		for i, address := range addresses {
			for file, text := range map[string]string{"device": "", "address": address, "addr_assign_type": "0\n"} {
				root[fmt.Sprintf("sys/class/net/eth%d/%s", i, file)] = &fstest.MapFile{Data: []byte(text)}
			}
		}
		w := readMachine(root)
		w.Host, w.Place = host, "/data"
		return w
	}
	pi := read("pi", "secret", "aa:01")
	for name, c := range map[string]struct {
		a, b Writer
		want bool
	}{
		"another adapter is plugged in": {pi, read("pi", "secret", "aa:02", "aa:01"), true},
		"the driver loads late":         {pi, read("pi", "secret"), true},
		"a cloned card":                 {pi, read("pi", "secret", "aa:02"), false},
		"a reinstalled system":          {pi, read("pi", "other", "aa:01"), false},
		"a cloned container":            {read("one", "secret"), read("two", "secret"), false},
		"the next pod":                  {read("pod-1", ""), read("pod-2", ""), true},
		"a pod on the machine":          {pi, read("pi", ""), false},
		"no record":                     {read("pod-1", ""), Writer{}, false},
	} {
		if c.a.Is(c.b) != c.want || c.b.Is(c.a) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
	if text := string(Record{Writer: pi}.encode()); strings.Contains(text, "secret") || strings.Contains(text, "aa:01") {
		t.Errorf("the record reveals the machine: %s", text)
	}
	if got := databaseOf("postgresql://u@db/k?sslmode=require&schema=a&host=/run"); got != "postgres://db/k?host=/run&schema=a" {
		t.Error(got)
	}
}

// A pod restores at every start, and each start reads all records.
func TestRecordsLevelOff(t *testing.T) {
	dir, data := objstore.Directory(t.TempDir()), dataA
	for range 3 * keptRecords {
		k := NewKeeper("", Record{}, nil, dir, func(data string) (Store, bool) { return Store{Writer: siteA, Data: data}, true })
		testaid.Must(t, k.Sync(t.Context(), dir, data))
		if _, r := k.Catalog(); r.Lineage != dataA {
			t.Fatalf("the lineage is lost: %+v", r)
		}
		data = RestoredName(data)
	}
	if names, _ := dir.List(t.Context(), ""); len(names) != keptRecords {
		t.Error(names)
	}
}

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
