package departure

import (
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestReleasedNodeRecord reads the record of a present member, as build b2bc661c has written it.
func TestReleasedNodeRecord(t *testing.T) {
	stored := newMemory()
	stored.put(".keelson/nodes/25ff55618140098c", `{"node":"n0"}`)
	links, err := Read(t.Context(), stored.txn)
	testaid.Must(t, err)
	if l := links[0x25ff55618140098c]; l.Node != "n0" || !l.Removed.IsZero() {
		t.Errorf("got %v", links)
	}
}

// TestReleasedLinks pins the records of a removed and of a returned member, as release 0a3d92f3 writes them.
func TestReleasedLinks(t *testing.T) {
	stored := map[string]string{
		".keelson/nodes/a1": `{"node":"a","removed":"2027-01-02T03:04:05Z"}`,
		".keelson/nodes/b2": `{"node":"b","rejoined":"2027-01-02T03:04:05Z"}`,
	}
	from, to := newMemory(), newMemory()
	for key, value := range stored {
		from.put(key, value)
	}
	links, err := Read(t.Context(), from.txn)
	testaid.Must(t, err)
	at := time.Date(2027, 1, 2, 3, 4, 5, 0, time.UTC)
	if a, b := links[0xa1], links[0xb2]; a.Node != "a" || !a.Removed.Equal(at) || b.Node != "b" || !b.Rejoined.Equal(at) {
		t.Errorf("got %v", links)
	}
	testaid.Must(t, links.CheckReturn(Cluster{Sizes: func() []int { return []int{3} }}, clusterspec.Member{ID: 0xa1}, true))
	for id, l := range links {
		l.stored = nil
		testaid.Must(t, l.write(t.Context(), to.txn, id))
	}
	for key, value := range stored {
		if again := to.keys[key].GetValue(); string(again) != value {
			t.Errorf("the format of %s has changed: %s", key, again)
		}
	}

	// That release lets a machine return if its record has "removed".
	testaid.Must(t, links.DeclareGone(t.Context(), from.txn, clusterspec.Member{ID: 0xa1}, false))
	if value := string(from.keys[".keelson/nodes/a1"].Value); strings.Contains(value, `"removed"`) {
		t.Errorf("a member that is gone has the record %s", value)
	}
}
