package departure

import (
	"maps"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestReleasedLinks pins the records of a removed and of a returned member, as release 0a3d92f3 writes them.
func TestReleasedLinks(t *testing.T) {
	stored := map[string]string{
		".keelson/nodes/a1": `{"node":"a","removed":"2027-01-02T03:04:05Z"}`,
		".keelson/nodes/b2": `{"node":"b","rejoined":"2027-01-02T03:04:05Z"}`,
	}
	from, to := &memory{keys: keys{}}, &memory{keys: keys{}}
	for key, value := range stored {
		from.put(key, value)
	}
	at := time.Date(2027, 1, 2, 3, 4, 5, 0, time.UTC)
	links, err := readLinks(t.Context(), from)
	if want := (map[uint64]link{0xa1: {Node: "a", Removed: at}, 0xb2: {Node: "b", Rejoined: at}}); err != nil || !maps.Equal(links, want) {
		t.Errorf("got %v, %v; want %v", links, err, want)
	}
	if node, err := MayReturn(t.Context(), from, clusterspec.Member{ID: 0xa1}, nil); err != nil || node != "a" {
		t.Errorf("the removed member returns for the Node %q: %v", node, err)
	}
	testaid.Must(t, writeLinks(t.Context(), to, nil, links))
	for key, value := range stored {
		if again := to.keys[key].GetValue(); string(again) != value {
			t.Errorf("the format of %s has changed: %s", key, again)
		}
	}
}
