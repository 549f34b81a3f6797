package history

import (
	"testing"

	"github.com/keelson-io/keelson/internal/history/pack"
)

func TestFillStatusRuns(t *testing.T) {
	one, two, run := pack.Version{Intent: 1}, pack.Version{Intent: 2}, pack.Version{Intent: 1, Thinned: 5}
	for name, c := range map[string]struct {
		versions []pack.Version
		filled   bool
	}{
		"status updates":       {[]pack.Version{one, run, one}, true},
		"from an earlier pack": {[]pack.Version{run, one}, true},
		"begins with an edit":  {[]pack.Version{two, run, one}, false},
		"followed by an edit":  {[]pack.Version{one, run, two}, false},
		"edited and reverted":  {[]pack.Version{one, {Thinned: 5}, one}, false},
		"encrypted":            {[]pack.Version{{}, {Thinned: 5}, {}}, false},
		"with the creation":    {[]pack.Version{{Intent: 1, Thinned: 5, Flags: pack.Created}, one}, false},
	} {
		fillStatusRuns(c.versions)
		if filled := c.versions[len(c.versions)-2].Thinned == 0; filled != c.filled {
			t.Errorf("%s: filled is %t", name, filled)
		}
	}
}
