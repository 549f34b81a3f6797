package lineage

import (
	"slices"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/backup/notice"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/history/pack"
)

func TestLacks(t *testing.T) {
	start := time.Unix(1000, 5e8)
	alone, shared := Baseline{Revision: 10}, Baseline{Revision: 10, Time: start}
	cut := Baseline{Revision: bump.Lazy, Skipped: []pack.Gap{{After: 10, Until: bump.Lazy}}}
	stopped := Baseline{Revision: 10, Stopped: 20}
	restarted, downgraded := stopped.Resume(20, start, false), stopped.Resume(30, start, true)
	for name, c := range map[string]struct {
		Baseline
		revision, made, current int64
		want                    bool
	}{
		"older":                             {alone, 9, 900, 10, false},
		"the same":                          {alone, 10, 900, 10, false},
		"ahead":                             {alone, 11, 900, 10, true},
		"overtaken, and without a clock":    {alone, 11, 2000, 99, true},
		"overtaken on shared data":          {shared, 11, 900, 99, true},
		"another server's":                  {shared, 11, 1000, 99, false},
		"ahead, whatever the clock says":    {shared, 11, 2000, 10, true},
		"overtaken before a restart":        {restarted, 19, 2000, 99, true},
		"overtaken after a restart":         {restarted, 21, 2000, 99, true},
		"overtaken before a crash":          {alone.Resume(30, start, true), 20, 2000, 99, true},
		"an earlier release's":              {downgraded, 30, 1000, 99, false},
		"an idle earlier release's":         {restarted, 20, 2000, 99, false},
		"a downgrade after a crash":         {alone.Resume(30, start, false), 20, 2000, 99, false},
		"a downgrade, and then a crash":     {downgraded.Resume(40, start, true), 25, 2000, 99, false},
		"overtaken after that downgrade":    {downgraded.Resume(40, start, true), 35, 2000, 99, true},
		"overtaken by an earlier release":   {downgraded, 25, 900, 99, true},
		"before a power cut":                {cut, 10, 900, cut.Revision, false},
		"just after a power cut":            {cut, cut.Revision, 900, cut.Revision, false},
		"a rollback looks like a power cut": {cut, 11, 900, cut.Revision, true},
	} {
		if c.Lacks(c.revision, time.Unix(c.made, 0), c.current) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}

func TestWhoseWritesAreMissing(t *testing.T) {
	for name, c := range map[string]struct {
		story     *story // its last record asks
		original  Presence
		snapshots int
		want      notice.Kind // if it lacks writes of dataA
	}{
		"in place":               {new(story).runs(siteB, dataB, 1).runs(siteA, dataA, 3), Present, 3, notice.Rollback},
		"a database's new URL":   {new(story).runs(oldDB, dataA, 3).runs(newDB, dataA, 0), Unknown, 3, notice.Rollback},
		"from before a restore":  {new(story).runs(oldDB, dataA, 3).runs(oldDB, restoredA, 1).runs(newDB, dataA, 0), Unknown, 4, notice.Rollback},
		"a copy on this machine": {afterA().runs(movedA, dataA, 0), Present, 3, notice.Behind},
		"a clone":                {afterA().saves(dataB, 1).runs(siteB, dataA, 0).saves(dataA, 1), Absent, 3, notice.Behind},
		"a drill":                {afterA().runs(siteB, restoredA, 0), Absent, 0, notice.Behind},
	} {
		catalog, r := c.story.catalog(), c.story.records[len(c.story.records)-1]
		if found, got := catalog.SnapshotsOfData(r), catalog.Lacking(r, dataA, c.original); len(found) != c.snapshots || got != c.want {
			t.Errorf("%s: %s, compared with %v", name, got, found)
		}
	}
}

func TestServedInstead(t *testing.T) {
	host := func(name string, adapters ...string) Writer {
		return Writer{Host: name, Machine: "id", Adapters: adapters, Place: "/data"}
	}
	a, renamed := host("a", "mac"), host("b", "mac")
	elsewhere := a
	elsewhere.Place = "/new"
	rolledBack := func(r *Record) { r.Notices = []notice.Notice{{Kind: notice.Rollback, Series: dataA}} }
	first := func() *story { return new(story).runs(a, dataA, 1) }
	for name, c := range map[string]struct {
		story   *story // dataA comes back afterwards
		want    bool
		notices int
	}{
		"from before a restore":     {first().runs(a, restoredA, 1), true, 1},
		"from before a rename":      {first().runs(renamed, dataA, 1), true, 1},
		"a clone without adapters":  {first().runs(host("b"), dataA, 1), false, 0},
		"a drill on this machine":   {first().runs(elsewhere, restoredA, 1), false, 1},
		"a stand-in":                {first().runs(siteB, restoredA, 1), false, 1},
		"the same spare card again": {first().edits(rolledBack).runs(a, restoredA, 1), true, 1},
		"an unsettled rollback":     {first().edits(rolledBack).runs(a, restoredA, 1).edits(rolledBack), true, 2},
	} {
		catalog := c.story.runs(a, dataA, 0).catalog()
		own, open := catalog.Own(a), catalog.Notices(dataA)
		if catalog.ServedInstead(own, c.story.records[1].Series) != c.want || catalog.ServedInstead(own, dataA) || len(open) != c.notices {
			t.Errorf("%s: want %t, and %d of %+v", name, c.want, c.notices, open)
		}
	}
}

func TestWithNotice(t *testing.T) {
	const known, raised = 50, 2 * bump.Restore
	for name, c := range map[string]struct {
		kind                notice.Kind // of the known notice
		acknowledged, again bool
		base, revision      int64
		want                []int64
	}{
		"another server has found it": {notice.Rollback, false, true, 10, known, []int64{known}},
		"an earlier snapshot":         {notice.Rollback, false, false, 10, 40, []int64{known}},
		"a later timeline":            {notice.Rollback, false, false, 10, 60, []int64{60}},
		"acknowledged":                {notice.Rollback, true, false, 10, known, nil},
		"the same rollback again":     {notice.Rollback, true, true, 10, known, []int64{known}},
		"a second rollback":           {notice.Rollback, false, true, 10, raised, []int64{known, raised}},
		"the right data is back":      {notice.Rollback, false, true, 55, raised, []int64{raised}},
		"beside another kind":         {notice.Behind, false, true, 10, known, []int64{known, known}},
	} {
		s := afterA()
		first := notice.Notice{Kind: c.kind, Series: dataA, Revision: known, State: s.now}
		r, _ := s.catalog().withNotice(s.records[0], first, 10, true)
		if c.acknowledged {
			r.Acknowledged = []string{r.Notices[0].Key()}
		}
		s.records[0] = r
		r, _ = s.catalog().withNotice(r, notice.Notice{Kind: notice.Rollback, Series: dataA, Revision: c.revision, State: s.now}, c.base, c.again)
		var got []int64
		for _, n := range (Records{r}).Notices(dataA) {
			got = append(got, n.Revision)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

// A cluster that is founded on restored data has the revisions of that restore, long before its first snapshot.
func TestReachedByRestoredCluster(t *testing.T) {
	const raised = 1e9
	c := Catalog{Records: Records{
		{Series: "restored", Began: Restored, Parent: "original", Revision: raised},
		{Series: "cluster", Began: Clustered, Parent: "restored"},
	}}
	if got := c.Reached("cluster"); got != raised {
		t.Errorf("it has reached %d", got)
	}
}
