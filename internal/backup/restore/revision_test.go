package restore

import (
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog/bump"
)

func TestNextRevision(t *testing.T) {
	for name, c := range map[string]struct {
		revisions
		want int64 // 0: refused
	}{
		"a snapshot":              {revisions{source: 5, snapshots: 7, byClock: 100}, 107},
		"the continuous backup":   {revisions{source: 5, byLog: 200}, 200},
		"a snapshot beside it":    {revisions{source: 5, byClock: 100, byLog: 200}, 200},
		"replaced data is ahead":  {revisions{source: 5, byClock: 100, replaced: 300}, 300 + bump.Restore},
		"as etcdutl":              {revisions{source: 5, byClock: 100, replaced: 300, exact: true}, 5},
		"with a bump":             {revisions{source: 5, bump: 10, exact: true}, 15},
		"a bump includes the log": {revisions{source: 5, bump: 500, byLog: 200, exact: true}, 505},
		"too large a bump":        {revisions{source: 5, bump: 1 << 62, exact: true}, 0},
		"nodes that are apart":    {revisions{source: 5, byClock: 100, replaced: 300, apart: true}, 5 + 1000*bump.Restore},
		"one was restored before": {revisions{source: 5, replaced: 6 + 1000*bump.Restore, apart: true}, 0},
		"a second node":           {revisions{source: 5, byClock: 100, agreed: 90}, 90},
		"that is further":         {revisions{source: 5, replaced: 91, agreed: 90}, 0},
	} {
		if got, err := c.next(); got != c.want || (err != nil) != (c.want == 0) {
			t.Errorf("%s: %d, %v, want %d", name, got, err, c.want)
		}
	}
}
