package continuous

import (
	"slices"
	"testing"
)

func TestRestoreNamesTimelineWithLaterRevisions(t *testing.T) {
	s, m := takenOver(t)
	for q, want := range map[Query][]string{
		{}:            {"timeline 1 reaches revision 3, but a server then started on older data: to restore the higher revision, use --timeline=1"},
		{Timeline: 2}: nil,
	} {
		src, err := read(t, m, s.Keys, q)
		must(t, err)
		if must(t, src.Close()); !slices.Equal(src.Warnings, want) {
			t.Errorf("%+v: got the warnings %q, want %q", q, src.Warnings, want)
		}
	}
	s.expect(Query{Timeline: 1}, s.live())
}
