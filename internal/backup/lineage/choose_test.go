package lineage

import (
	"slices"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/backup/notice"
)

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
		"dead disk":                             {afterA(), siteA, dataA, Own},
		"replacement":                           {afterA(), siteB, dataA, OtherMachine},
		"other path":                            {afterA(), movedA, dataA, OtherPlace},
		"shared, the other is higher":           {afterA().runs(siteB, dataB, 1), siteA, dataA, Own},
		"shared, a third machine":               {afterA().runs(siteB, dataB, 1), siteC, several, OtherMachine},
		"second loss":                           {afterA().runs(siteA, restoredA, 1), siteA, restoredA, Own},
		"second loss at once":                   {afterA().runs(siteA, restoredA, 0), siteA, dataA, Own},
		"second replacement":                    {afterA().runs(siteB, restoredA, 1), siteC, restoredA, OtherMachine},
		"a copy ran beside it":                  {afterA().runs(siteB, restoredA, 1).runs(siteA, dataA, 0), siteA, dataA, Own},
		"back from a stand-in":                  {afterA().runs(siteB, restoredA, 1), siteA, several, Own},
		"empty while the backups were away":     {afterA().has(Record{Seq: 1 << 50, Series: dataB, Writer: siteA, Since: time.Unix(1<<32, 0)}), siteA, dataA, Own},
		"a database's new URL":                  {newURL, machine("c", "postgres://new/k"), newURL.records[1].Series, OtherMachine},
		"both copies run":                       {afterA().runs(siteB, restoredA, 1).runs(siteA, dataA, 0), siteC, several, OtherMachine},
		"the original is back":                  {afterA().runs(siteA, restoredA, 1).runs(siteA, dataA, 0), siteA, dataA, Own},
		"cloned":                                {afterA().runs(siteB, dataA, 1), siteA, dataA, Own},
		"moved, and set back":                   {afterA().runs(movedA, restoredA, 1), siteA, restoredA, OtherPlace},
		"two sites look alike":                  {afterA().runs(siteA, dataB, 1).saves(dataA, 1), siteA, several, Own},
		"started empty":                         {afterA().runs(siteA, dataB, 0), siteA, dataA, Own},
		"reset":                                 {afterA().runs(siteA, resetData, 1), siteA, resetData, Own},
		"reset, then replaced":                  {afterA().runs(siteA, resetData, 1), siteB, resetData, OtherMachine},
		"earlier release":                       {new(story).saves(dataA, 2).saves(restoredA, 1), siteA, restoredA, Unrecorded},
		"earlier release, two stores":           {new(story).saves(dataA, 2).saves(dataB, 1), siteA, several, Unrecorded},
		"reset before the clock is set":         {afterA().at(time.Unix(0, 0)).runs(siteA, resetData, 1), siteA, resetData, Own},
		"rolled back":                           {afterA().saves(restoredA, 1), siteA, restoredA, Unrecorded},
		"a moved disk, then replaced":           {afterA().runs(siteB, dataA, 1), siteC, copyOf(siteB), OtherMachine},
		"a clone beside its original":           {afterA().runs(siteB, dataA, 1).saves(dataA, 1), siteC, several, OtherMachine},
		"two clones":                            {afterA().runs(siteB, dataA, 1).runs(movedA, dataA, 1), siteC, several, OtherMachine},
		"a drill is no successor":               {afterA().runs(siteB, restoredA, 1).drilled(), siteC, dataA, OtherMachine},
		"nor a stand-in":                        {afterA().runs(siteB, restoredA, 1).drilled(), siteA, dataA, Own},
		"a drill on this machine":               {afterA().runs(movedA, restoredA, 1).drilled(), siteA, dataA, Own},
		"a stand-in without a backup":           {afterA().runs(siteB, restoredA, 0), siteA, dataA, Own},
		"an import at another path":             {afterA().runs(movedA, dataB, 1), siteA, several, Own},
		"two servers on one machine":            {afterA().runs(movedA, dataB, 1).saves(dataA, 1), siteA, dataA, Own},
		"a new path in a shared location":       {afterA().runs(siteB, dataB, 1), movedA, dataA, OtherPlace},
		"the store that ships":                  {afterA().runs(siteB, dataB, 1).ships(dataB), siteC, dataB, OtherMachine},
		"only a continuous backup":              {new(story).runs(siteA, dataA, 0).ships(dataA), siteA, dataA, Own},
		"restored, and not shipped yet":         {afterA().ships(dataA).runs(siteA, restoredA, 0), siteA, dataA, Own},
		"the original has only snapshots since": {afterA().ships(dataA).runs(siteB, restoredA, 1).saves(dataA, 1), siteA, dataA, Own},
		"a damaged timeline":                    {afterA().runs(siteB, dataB, 1).ships(""), movedA, dataA, OtherPlace},
		"a record in between has expired":       {afterA().runs(siteA, restoredA, 1).unlinked(), siteB, restoredA, OtherMachine},
		"another URL has newer backups":         {new(story).runs(oldDB, dataA, 1).runs(newDBOnB, dataA, 1), oldDB, several, Own},
		"another URL has older backups":         {new(story).runs(oldDB, dataA, 1).runs(newDBOnB, dataA, 1).saves(dataA, 1), oldDB, dataA, Own},
		"another database":                      {new(story).runs(oldDB, dataA, 1).runs(newDBOnB, dataB, 1), oldDB, dataA, Own},
		"empty beside a neighbor":               {afterA().runs(siteB, dataB, 1).runs(siteA, restoredA, 0).unlinked(), siteA, dataA, Own},
		"earlier release, this server's":        {new(story).saves(dataA, 2).saves(dataB, 1).presumes(dataB), siteA, dataB, Presumed},
		"earlier release, beside a record":      {afterA().saves(dataB, 1).presumes(dataB), siteB, several, Presumed},
		"earlier release, clustered":            {new(story).saves(dataA, 1).saves(dataB, 1).marks(".keelson-" + dataB + ".was-" + dataA), siteA, dataB, Unrecorded},
		"upgraded":                              {new(story).saves(dataA, 2).saves(dataB, 1).runs(siteA, dataA, 0), siteA, dataA, Own},
	} {
		got := c.story.catalog().Choose(c.by)
		if len(got.Rivals) > 0 {
			got.Series = several
		}
		if got.Series != c.want || got.Relation != c.is || got.Reset || got.Stranger {
			t.Errorf("%s: %+v", name, got)
		}
	}
	if got := afterA().runs(siteA, resetData, 0).catalog().Choose(siteA); !got.Reset {
		t.Errorf("a reset without a backup: %+v", got)
	}
	if got := afterA().runs(siteA, restoredA, 0).runs(siteA, resetData, 0).catalog().Choose(siteA); !got.Reset {
		t.Errorf("a reset after a restore, without a backup: %+v", got)
	}
	if got := afterA().runs(siteB, dataB, 0).catalog().Choose(siteB); !got.Stranger {
		t.Errorf("a site without a backup: %+v", got)
	}
}

// TestChooseAfterShortLivedStore: a store that is lost before its first backup stays in the records for good.
func TestChooseAfterShortLivedStore(t *testing.T) {
	const several = "several"
	again, stranger := RestoredName(dataA), machine("d", "/data")
	lost := func() *story { return afterA().runs(siteB, restoredA, 0) }
	forked := func() *story { return afterA().runs(siteC, again, 1) }
	for name, c := range map[string]struct {
		story *story
		want  string
	}{
		"the next has a backup":         {lost().runs(siteC, again, 1), again},
		"the next has none":             {lost().runs(siteC, again, 0), dataA},
		"the next restores its own":     {lost().runs(siteC, again, 1).runs(siteC, RestoredName(again), 0), again},
		"the next is reset":             {lost().runs(siteC, again, 0).runs(siteC, resetData, 1), resetData},
		"the next is a drill":           {lost().runs(siteC, again, 1).drilled(), dataA},
		"beside another site":           {lost().runs(siteC, dataB, 1), several},
		"the site has outlived it":      {forked().runs(siteB, restoredA, 0).saves(again, 1), again},
		"it may have replaced the site": {forked().runs(siteB, restoredA, 0), several},
		"its source has later writes":   {forked().saves(dataA, 1).runs(siteB, restoredA, 0).saves(again, 1), several},
		"it was a reset":                {afterA().runs(siteA, resetData, 0).runs(siteC, again, 1), several},
	} {
		got := c.story.catalog().Choose(stranger)
		if len(got.Rivals) > 0 {
			got.Series = several
		}
		if got.Series != c.want {
			t.Errorf("%s: %+v", name, got)
		}
	}
	c := lost().runs(siteC, again, 1).catalog()
	if other := c.OtherStore(siteC, again); other.Exists() {
		t.Errorf("it counts as another store: %+v", other)
	}
	if got := c.Sources(stranger, OrphanName()); !slices.Equal(got, []string{again}) {
		t.Errorf("a snapshot of unknown origin comes from %q", got)
	}
}

func TestElsewhere(t *testing.T) {
	for name, c := range map[string]struct {
		story *story
		want  int
	}{
		"nowhere":            {afterA(), 0},
		"moved":              {afterA().runs(movedA, dataA, 1), 1},
		"moved and restored": {afterA().runs(movedA, dataA, 1).runs(movedA, restoredA, 1), 1},
		"another machine":    {afterA().runs(machine("b", "/new"), dataA, 1), 0},
		"another node":       {afterA().starts(Store{Writer: movedA, Data: dataA, Member: true}), 0},
		"a drill":            {afterA().runs(movedA, restoredA, 1).drilled(), 0},
		"before this place":  {new(story).runs(movedA, dataB, 1).runs(siteA, dataA, 0), 0},
	} {
		if got := c.story.catalog().Elsewhere(siteA); len(got) != c.want {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestTimelineOf(t *testing.T) {
	shipped := func() *story { return afterA().ships(dataA) }
	for name, c := range map[string]struct {
		story *story // its last record asks
		want  int64
		last  bool
	}{
		"its own":               {shipped(), 1, true},
		"taken over":            {shipped().ships(dataB), 1, false},
		"damage hides the name": {shipped().ships(""), 2, true},
		"moved":                 {shipped().runs(siteB, dataA, 0), 1, true},
		"moved, taken over":     {shipped().ships(dataB).runs(siteB, dataA, 0), 1, false},
		"clustered":             {shipped().starts(Store{Writer: siteA, Data: dataB, Founded: dataA}), 1, true},
		"the original ships on": {afterA().runs(siteB, dataA, 0).ships(dataA), 0, false},
		"restored":              {shipped().runs(siteA, restoredA, 0), 0, false},
	} {
		if got, last := c.story.catalog().TimelineOf(c.story.records[len(c.story.records)-1]); got.Number != c.want || last != c.last {
			t.Errorf("%s: %d, %t", name, got.Number, last)
		}
	}
}

func TestSnapshot(t *testing.T) {
	before := afterA().now
	for name, c := range map[string]struct {
		story *story
		at    time.Time
		want  string
	}{
		"the newest":                   {afterA().runs(siteA, restoredA, 1), time.Time{}, restoredA},
		"after a restore":              {afterA().runs(siteA, restoredA, 1), before.AddDate(1, 0, 0), restoredA},
		"before a restore":             {afterA().runs(siteA, restoredA, 1), before, dataA},
		"before a reset":               {afterA().runs(siteA, resetData, 1), before, ""},
		"no older data without a time": {afterA().runs(siteA, restoredA, 0), time.Time{}, ""},
	} {
		if got, _ := c.story.catalog().Snapshot(c.story.records.Own(siteA), c.at); got.ID != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestNeighbors(t *testing.T) {
	accept := func(r *Record) { r.Acknowledged = []string{notice.Notice{Kind: notice.Shared, Series: dataB}.Key()} }
	for name, c := range map[string]struct {
		story           *story
		reported, mixed bool
	}{
		"alone":              {afterA(), false, false},
		"another site":       {afterA().runs(siteB, dataB, 1), true, true},
		"acknowledged":       {afterA().edits(accept).runs(siteB, dataB, 1), false, true},
		"without snapshots":  {afterA().runs(siteB, dataB, 0), false, false},
		"an earlier release": {afterA().saves(dataB, 1), false, false},
		"its former self":    {new(story).runs(siteB, dataA, 1).runs(siteA, dataA, 1), false, false},
		"its original runs":  {new(story).runs(siteB, dataA, 1).runs(siteA, dataA, 1).saves(dataA, 1), true, true},
	} {
		catalog, own := c.story.catalog(), c.story.records.Own(siteA)
		if got := catalog.Neighbors(own.Series); c.reported != (len(got) > 0) || catalog.HasOthers(own) != c.mixed {
			t.Errorf("%s: %+v, mixed: %t", name, got, catalog.HasOthers(own))
		}
	}
}

func TestRanBesideOriginal(t *testing.T) {
	for name, c := range map[string]struct {
		story *story
		want  bool
	}{
		"a replacement":          {afterA().runs(siteB, restoredA, 1), false},
		"marked":                 {afterA().runs(siteB, restoredA, 1).drilled(), true},
		"the original was reset": {afterA().runs(siteB, restoredA, 1).saves(dataA, 1).runs(siteA, resetData, 1), true},
		"a clone":                {afterA().runs(siteB, dataA, 1).saves(dataA, 1), false},
	} {
		if c.story.catalog().RanBesideOriginal(c.story.records.Own(siteB)) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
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
		"own, in any container":       {EmptyStart{Choice: own, Anonymous: true}, Restore, RefuseAnonymous},
		"reset, no backup at all":     {EmptyStart{Choice: Choice{Reset: true}, OwnReset: true}, StartOver, StartOver},
		"own, volume missing":         {EmptyStart{Choice: own, Unmounted: true}, RefuseUnmounted, RefuseUnmounted},
		"own, log taken":              {EmptyStart{Choice: own, LogLacks: true}, RefuseLog, RefuseLog},
		"other location with data":    {EmptyStart{Choice: moved, Elsewhere: Present}, RefuseElsewhere, RefuseElsewhere},
		"other location, cannot tell": {EmptyStart{Choice: moved, Elsewhere: Unknown}, Restore, RefuseElsewhere},
		"other location is gone":      {EmptyStart{Choice: moved}, Restore, Restore},
		"other machine":               {EmptyStart{Choice: foreign}, Restore, RefuseForeign},
		"earlier release":             {EmptyStart{Choice: Choice{Record: some, Relation: Unrecorded}}, Restore, RefuseForeign},
		"earlier release, here":       {EmptyStart{Choice: Choice{Record: some, Relation: Presumed}}, Restore, Restore},
		"own data had no backup":      {EmptyStart{Choice: Choice{Record: some, Stranger: true}}, RefuseForeign, RefuseForeign},
		"several":                     {EmptyStart{Choice: Choice{Record: some, Rivals: Records{some}}}, RefuseSeveral, RefuseSeveral},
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
