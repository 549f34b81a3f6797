package restore

import (
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
)

func TestBestSnapshot(t *testing.T) {
	of := func(id string, revision, second int64) inventory.Snapshot {
		return inventory.Snapshot{ID: id, Revision: revision, Time: time.Unix(second, 0)}
	}
	const unsure = -1
	for name, c := range map[string]struct {
		second inventory.Snapshot
		own    []string
		at     time.Time
		want   int64
	}{
		"newer":                {second: of("a", 9, 20), want: 9},
		"after the time":       {second: of("a", 9, 20), at: time.Unix(19, 0), want: 5},
		"all after the time":   {second: of("a", 9, 20), at: time.Unix(1, 0)},
		"restored":             {second: of("b", 2e9, 20), want: 2e9},
		"empty":                {second: of("b", 1, 20), want: 5},
		"forked":               {second: of("a", 9, 5), want: unsure},
		"unknown store":        {second: of("b", 9, 20), want: unsure},
		"known to be stranger": {second: of("b", 9, 20), own: []string{continuous.RestoredName("a")}, want: 5},
	} {
		best, sure := BestSnapshot([]inventory.Snapshot{of("a", 5, 10), c.second}, c.own, c.at)
		if sure != (c.want != unsure) || sure && best.Revision != c.want {
			t.Errorf("%s: %v, sure: %t", name, best, sure)
		}
	}
}
