package archive

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestReleasedPack reads a thinned pack and a plain segment that release 0fae28b wrote. Never write these files again.
func TestReleasedPack(t *testing.T) {
	view, err := NewView(t.Context(), InDirectory("testdata/format1"), 21)
	testaid.Must(t, err)
	open := view.OpenPacks(t.Context())
	packs, err := open(0)
	testaid.Must(t, err)
	var got strings.Builder
	var values pack.Values
	testaid.Must(t, pack.Scan(t.Context(), packs, pack.Everything, nil, func(key string, versions []pack.Version) error {
		for _, v := range versions {
			r, err := values.Read(&v)
			testaid.Must(t, err)
			fmt.Fprintf(&got, "%s %d-%d at %d by %q, flags %d, intent %x, thinned %d, version %d since %d: %#q\n",
				key, v.Revision, v.Last, v.Time, v.Writer, v.Flags, v.Intent, v.Thinned, r.Version, r.CreateRevision, r.Value[max(len(r.Value)-31, 0):])
		}
		return nil
	}))
	for _, p := range packs {
		testaid.Must(t, p.Tallies(func(tally pack.Tally) { fmt.Fprintf(&got, "%+v\n", tally) }))
	}
	want, err := os.ReadFile("testdata/format1/contents.txt")
	if got.String() != string(want) || view.Oldest() != 0 {
		t.Errorf("%v: since revision %d, the history has:\n%s", err, view.Oldest(), &got)
	}
}
