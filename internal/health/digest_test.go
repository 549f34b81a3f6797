package health

import (
	"context"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/storage/driver"
)

func TestDifference(t *testing.T) {
	own := &Digest{Epoch: 1, Revision: 9, Keys: 5, Sum: 7}
	for name, c := range map[string]struct {
		own, other *Digest
		want       *Difference
	}{
		"the same":         {own, &Digest{1, 9, 5, 7}, nil},
		"more keys":        {own, &Digest{1, 9, 8, 6}, &Difference{"a", 9, 3}},
		"fewer keys":       {own, &Digest{1, 9, 4, 6}, &Difference{"a", 9, -1}},
		"other keys":       {own, &Digest{1, 9, 5, 6}, &Difference{"a", 9, 0}},
		"another revision": {own, &Digest{1, 8, 4, 6}, nil},
		"restored":         {own, &Digest{2, 9, 4, 6}, nil},
		"compacted":        {nil, own, nil},
		"no digest":        {own, nil, nil},
	} {
		if got := difference("a", c.own, c.other); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

func TestComparedInstances(t *testing.T) {
	const (
		facts  = `{"name":"b","state":"up","complete":true`
		differ = facts + `,"digest":{"epoch":1,"revision":9,"keys":3,"sum":"6"}}`
	)
	for name, c := range map[string]struct {
		other driver.Instance
		want  string
	}{
		"different":     {driver.Instance{Facts: []byte(differ)}, "a has 2 keys more"},
		"dead":          {driver.Instance{Facts: []byte(differ), Silent: time.Minute}, ""},
		"older release": {driver.Instance{Facts: []byte(facts + "}")}, ""},
		"starting":      {driver.Instance{}, ""},
	} {
		c.other.ID = "other"
		p := Reporter{
			Roster: func() driver.Roster { return fixedRoster{all: []driver.Instance{c.other}} },
			Digest: func(_ context.Context, revision int64) *Digest { return &Digest{1, revision, 5, 7} },
		}
		r, self := Report{}, Node{Name: "a", Serving: true}
		p.addInstances(t.Context(), &r, &self)
		r.Nodes = append(r.Nodes, self)
		r.Judge()
		i := slices.IndexFunc(r.Problems, CodeCorrupt.Names)
		if found := i >= 0; found != (c.want != "") || found && !strings.Contains(r.Problems[i].Text, c.want) {
			t.Errorf("%s: %+v, want %q", name, r.Problems, c.want)
		}
		if r.Node("other").Digest != nil {
			t.Errorf("%s: the report shows the number of keys, which tenants must not see", name)
		}
	}
}
