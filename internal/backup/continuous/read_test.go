package continuous

import (
	"slices"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

func TestRestoreNamesTimelineWithLaterRevisions(t *testing.T) {
	s, m := takenOver(t)
	for q, want := range map[Query][]string{
		{}:            {"timeline 1 reaches revision 3, but a server then started on older data: to restore the higher revision, use keelson restore with --timeline=1"},
		{Timeline: 2}: nil,
	} {
		src, err := read(t, m, s.Keys, q)
		testaid.Must(t, err)
		if testaid.Must(t, src.Close()); !slices.Equal(src.Warnings, want) {
			t.Errorf("%+v: got the warnings %q, want %q", q, src.Warnings, want)
		}
	}
	s.expect(Query{Timeline: 1}, s.live())
}

func TestLossesOmitsOutdatedAdvice(t *testing.T) {
	timeline := func(reason, data string, from, to int64) Timeline {
		h := header{Data: data, Revision: from}
		return Timeline{Reason: reason, Oldest: Moment{Revision: from}, Newest: Moment{Revision: to}, start: h, tip: h}
	}
	first, old, repaired := timeline(reasonFirst, "a", 1, 9), timeline(reasonDiverged, "a", 4, 5), timeline(reasonRestored, "a", 100, 101)
	for name, c := range map[string]struct {
		second, third Timeline
		want          bool
	}{
		"old copy, right data": {old, timeline(reasonDiverged, "a", 9, 9), false},
		"old copy, restore":    {old, timeline(reasonRestored, "b", 200, 200), false},
		"old copy, older copy": {old, timeline(reasonDiverged, "a", 2, 3), true},
		"old copy, no backup":  {old, Timeline{Newest: first.Newest}, true},
		"old copy, caught up":  {timeline(reasonDiverged, "a", 4, 12), Timeline{}, true},
		"repair, restore":      {repaired, timeline(reasonRestored, "b", 200, 200), false},
		"repair, repair":       {repaired, timeline(reasonRestored, "a", 200, 200), true},
		"repair, gap":          {repaired, timeline(reasonGap, "a", 200, 200), true},
	} {
		if got := Losses([]Timeline{first, c.second, c.third}); slices.Contains(got, c.second.Lacks(first)) != c.want {
			t.Errorf("%s: got the warnings %q", name, got)
		}
	}
}
