package past

import (
	"fmt"
	"testing"
)

func TestFillRuns(t *testing.T) {
	for name, c := range map[string]struct {
		exact  []storedVersion
		newest int64
		purged bool
		want   string
	}{
		"all":         {[]storedVersion{{revision: 10}, {revision: 20}, {revision: 30}}, 35, false, "10 20 30 40 "},
		"the start":   {[]storedVersion{{revision: 10}}, 15, false, "10 16-30 40 "},
		"the middle":  {[]storedVersion{{revision: 20}}, 25, false, "10-19 20 26-30 40 "},
		"the end":     {[]storedVersion{{revision: 30}}, 30, false, "10-29 30 40 "},
		"another run": {[]storedVersion{{revision: 10}, {revision: 20, thinned: 3, thinnedUntil: 40}}, 50, false, "10-30 40 "},
		"purged":      {[]storedVersion{{revision: 10}}, 15, true, "10-30 40 "},
	} {
		got := ""
		for _, s := range fillRuns([]storedVersion{{revision: 10, thinned: 3, thinnedUntil: 30, purged: c.purged}, {revision: 40}}, c.exact, c.newest) {
			got += fmt.Sprint(s.revision)
			if s.thinned > 0 {
				got += fmt.Sprint("-", s.thinnedUntil)
			}
			got += " "
		}
		if got != c.want {
			t.Errorf("%s: %s", name, got)
		}
	}
}
